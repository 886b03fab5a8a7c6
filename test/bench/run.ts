/** `npm run bench -- NAME`: the benchmarks that start their own clusters. docs/how-to/benchmark.md describes them. */
import { Command } from 'commander'
import { registerBackgroundBench } from './background.ts'
import { registerCompareBench } from './compare/command.ts'
import { registerFillBench } from './fill/command.ts'
import { registerIllnessBench } from './illness/command.ts'
import { registerRegionsBench } from './regions/command.ts'
import { registerRepairBench } from './repair/command.ts'
import { registerScaleBench } from './scale.ts'

const bench = new Command('npm run bench --')
registerCompareBench(bench)
registerIllnessBench(bench)
registerScaleBench(bench)
registerBackgroundBench(bench)
registerRepairBench(bench)
registerFillBench(bench)
registerRegionsBench(bench)
await bench.parseAsync()
