/** The example of the README. */
import { AnnealClient } from './anneal.ts' // in your application: from 'anneal-client'

const client = new AnnealClient({ nodes: ['http://127.0.0.1:8801', 'http://127.0.0.1:8802'] })

const users = client.consistentBucket<{ name: string }>('users') // one write after the other
await users.put('ada', { name: 'Ada' })

const profiles = client.crdtBucket<{ likes: string[] }>('profiles') // concurrent writes merge
await profiles.patch('ada', [{ op: 'add', path: '/likes', value: 'tea' }])

const [user, profile] = [await users.get('ada'), await profiles.get('ada')]
console.log(user?.value.name, profile?.value.likes) // Ada [ 'tea' ]
