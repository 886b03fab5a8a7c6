package main

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
)

// The puts that all clients of a long load have begun.
var longPuts atomic.Int64

// orders returns 16 MiB of JSON, of which each value is a piece. Making new text for each put would slow the generator down.
var orders = sync.OnceValue(func() (text []byte) {
	numbers := rand.New(newRandom(0, 0))
	states := []string{"placed", "paid", "packed", "shipped", "returned"}
	for len(text) < 16<<20 {
		text = fmt.Appendf(text, `{"id":"%016x","customer":"user-%d@example.com","state":%q,"cents":%d,"items":[{"sku":"A-%d","count":%d}],"placedAt":%d},`,
			numbers.Uint64(), numbers.IntN(1e6), states[numbers.IntN(len(states))], numbers.IntN(1e5),
			numbers.IntN(1e4), numbers.IntN(9), 17e11+numbers.Int64N(1e10))
	}
	return text
})

// longPut returns the operation of the workloads "put-new" and "overwrite".
func longPut(p plan, c client, random *rand.ChaCha8) func() error {
	numbers, value := rand.New(random), make([]byte, p.ValueBytes)
	return func() error {
		if p.JSON {
			copy(value, orders()[numbers.IntN(len(orders())-len(value)):])
		} else {
			random.Read(value)
		}
		number := int(longPuts.Add(1)) - 1
		if p.Operation == "put-new" {
			return c.put(fmt.Sprintf("new-%d-%d", p.Seed, number), value)
		}
		if !p.Fill || number >= p.Keys {
			number = numbers.IntN(p.Keys)
		}
		return c.put(keyName(number), value)
	}
}
