/** `npm run bench -- NAME`: the benchmarks that start their own clusters. test/bench/README.md describes them. */
import { Command } from 'commander'
import { registerBackgroundBench } from './background.ts'
import { registerCassandraBench } from './cassandra/command.ts'
import { registerChart } from './chart.ts'
import { registerCompareBench } from './compare/command.ts'
import { registerFillBench, registerJobsBench } from './fill/command.ts'
import { registerHealBench } from './heal/command.ts'
import { registerIllnessBench } from './illness/command.ts'
import { registerLongBench } from './long/command.ts'
import { registerMemberBench } from './member.ts'
import { registerOverloadBench } from './overload/command.ts'
import { registerRegionsBench } from './regions/command.ts'
import { registerRepairBench } from './repair/command.ts'
import { registerScaleBench } from './scale.ts'
import { registerTailBench } from './tail/command.ts'
import { registerWideBench } from './wide/command.ts'

const bench = new Command('npm run bench --')
registerWideBench(bench)
registerCompareBench(bench)
registerLongBench(bench)
registerIllnessBench(bench)
registerOverloadBench(bench)
registerTailBench(bench)
registerHealBench(bench)
registerMemberBench(bench)
registerScaleBench(bench)
registerBackgroundBench(bench)
registerRepairBench(bench)
registerCassandraBench(bench)
registerFillBench(bench)
registerJobsBench(bench)
registerRegionsBench(bench)
registerChart(bench)
await bench.parseAsync()
