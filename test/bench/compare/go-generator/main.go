// The load generator of `npm run bench`. It runs the plan in its argument, which is JSON,
// and prints the result as JSON. ../go-generator.ts has the other side.
package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	counterKey = "counter"
	timeout    = 10 * time.Second
	// Each client of the workload compare-and-set has this many keys to itself, so that no condition fails.
	ownKeys = 16
	// A preload uses fewer clients than a run, because each sends many keys at once.
	preloadClients = 8
	// A cluster that has just started on a busy machine may need several attempts for its first writes.
	preloadAttemptsMax = 20
	preloadPause       = 500 * time.Millisecond
)

var errWrongAnswer = errors.New("wrong_answer")

type plan struct {
	Store     string
	Addresses []string
	// The bucket of the keys, for Anneal over HTTP.
	Bucket string
	// One of the workloads, or "ready", "preload", "counter" or "open-loop".
	Operation                                string
	Keys, KeysPerBatch, ValueBytes, InFlight int
	Seed                                     uint64
	DurationMs                               float64
	// These two are for a long load. With JSON the values are text. With Fill, "overwrite" first writes each key once.
	JSON, Fill bool
	// The remaining fields are for the open loop. Rates has the number of requests for each second.
	Rates []int
	// The start is in Unix time. With 0 the loop starts at once.
	StartAtMs, PatienceMs int64
	// These two apply to HTTP. The certificate is not verified.
	NoKeepAlive, TLS bool
	// With OnlyPuts the loop sends no gets. With UntilEndOfInput it ends early when its standard input is closed.
	OnlyPuts, UntilEndOfInput bool
}

type result struct {
	// The number of successful requests for each latency in microseconds.
	Latencies map[int64]int  `json:"latencies"`
	Errors    map[string]int `json:"errors"`
	Retries   int64          `json:"retries"`
	ElapsedMs float64        `json:"elapsedMs"`
	CPUMicros int64          `json:"cpuMicros"`
	Counter   int64          `json:"counter"`
	// The writes before the clock started. They are part of the servers' CPU time.
	SetupWrites int64 `json:"setupWrites"`
	// For each second of an open loop, the number of its requests that have succeeded.
	Successes []int `json:"successes"`
}

// A client has at most one outstanding operation. Each method checks the answer.
type client interface {
	put(key string, value []byte) error
	putAll(keys []string, values [][]byte) error
	// replace writes a key on the condition that it exists.
	replace(key string, value []byte) error
	// compareAndSet writes a key if it has this version, and returns its new version. With the version "" it has no condition.
	compareAndSet(key, version string, value []byte) (string, error)
	get(key string) ([]byte, error)
	getAll(keys []string) ([][]byte, error)
	// increment returns the new value of the counter.
	increment() (int64, error)
}

// An orderedClient is a client of Anneal over HTTP or of etcd.
type orderedClient interface {
	// list returns the values of count keys, from the key start on.
	list(start string, count int) ([][]byte, error)
	// listKeys returns how many of count keys it has found, without their values.
	listKeys(start string, count int) (int, error)
	// update reads a key, and replaces the value that it has read.
	update(key string, value []byte) error
	remove(key string) error
	putAtomically(keys []string, value []byte) error
	// sync loads all keys with their values, as a watcher does at its start, and returns their number.
	sync(count int) (int, error)
}

var dialers = map[string]func(plan) func() client{
	"anneal":       dialAnneal,
	"anneal-redis": dialAnnealRedis,
	"cassandra":    dialCassandra,
	"etcd":         dialEtcd,
	"valkey":       dialValkey,
}

// The compare-and-swap attempts that another client has won.
var retries atomic.Int64
var setupWrites atomic.Int64

func main() {
	var p plan
	check(json.Unmarshal([]byte(os.Args[1]), &p))
	if p.Operation == "open-loop" {
		check(json.NewEncoder(os.Stdout).Encode(offer(p)))
		return
	}
	connect := dialers[p.Store](p)
	var r result
	switch p.Operation {
	case "ready":
		check(connect().put(counterKey, []byte("0")))
	case "preload":
		preload(p, connect)
	case "counter":
		value, err := connect().get(counterKey)
		check(err)
		_, err = fmt.Sscan(string(value), &r.Counter)
		check(err)
	default:
		r = measure(p, connect)
	}
	check(json.NewEncoder(os.Stdout).Encode(r))
}

func preload(p plan, connect func() client) {
	var next atomic.Int64
	var group sync.WaitGroup
	for index := range preloadClients {
		group.Go(func() {
			c, random := connect(), newRandom(p.Seed, index)
			for {
				end := int(next.Add(int64(p.KeysPerBatch)))
				var keys []string
				var values [][]byte
				for key := end - p.KeysPerBatch; key < min(end, p.Keys); key++ {
					value := make([]byte, p.ValueBytes)
					random.Read(value)
					keys, values = append(keys, keyName(key)), append(values, value)
				}
				if keys == nil {
					return
				}
				check(putAllPatiently(c, keys, values))
			}
		})
	}
	group.Wait()
}

// putAllPatiently repeats a batch that fails. Writing the same values twice does no harm.
func putAllPatiently(c client, keys []string, values [][]byte) error {
	err := c.putAll(keys, values)
	for attempt := 1; err != nil && attempt < preloadAttemptsMax; attempt++ {
		time.Sleep(preloadPause)
		err = c.putAll(keys, values)
	}
	return err
}

// measure runs a closed loop on each client. The clock starts once all clients are connected.
func measure(p plan, connect func() client) result {
	operations := make([]func() error, p.InFlight)
	var group sync.WaitGroup
	for index := range operations {
		group.Go(func() { operations[index] = workload(p, connect(), index) })
	}
	group.Wait()
	r := result{Latencies: map[int64]int{}, Errors: map[string]int{}}
	var lock sync.Mutex
	start, cpuBefore := time.Now(), cpuMicros()
	end := start.Add(time.Duration(p.DurationMs * float64(time.Millisecond)))
	for _, operate := range operations {
		group.Go(func() {
			for sent := time.Now(); sent.Before(end); sent = time.Now() {
				err := operate()
				micros := max(1, time.Since(sent).Microseconds())
				lock.Lock()
				if err == nil {
					r.Latencies[micros]++
				} else {
					r.Errors[err.Error()]++
				}
				lock.Unlock()
			}
		})
	}
	group.Wait()
	r.ElapsedMs = time.Since(start).Seconds() * 1000
	r.CPUMicros, r.Retries, r.SetupWrites = cpuMicros()-cpuBefore, retries.Load(), setupWrites.Load()
	return r
}

// workload returns a function that runs one operation.
func workload(p plan, c client, index int) func() error {
	random := newRandom(p.Seed, index)
	numbers, value := rand.New(random), make([]byte, p.ValueBytes)
	// No other client chooses the keys of ownKey, so their writes cause neither siblings nor conflicts.
	ownKey := func() string { return keyName(index + p.InFlight*numbers.IntN(p.Keys/p.InFlight)) }
	rangeStart := func() string { return keyName(numbers.IntN(p.Keys - p.KeysPerBatch + 1)) }
	switch p.Operation {
	case "put-new", "overwrite":
		return longPut(p, c, random)
	case "update":
		return func() error {
			random.Read(value)
			return c.(orderedClient).update(ownKey(), value)
		}
	case "put-delete":
		return func() error {
			random.Read(value)
			key := "gone-" + ownKey()
			if err := c.put(key, value); err != nil {
				return err
			}
			return c.(orderedClient).remove(key)
		}
	case "atomic":
		return func() error {
			random.Read(value)
			key := ownKey()
			return c.(orderedClient).putAtomically([]string{"a-" + key, "b-" + key}, value)
		}
	case "list", "watch":
		return func() (err error) {
			var found int
			if p.Operation == "list" {
				found, err = c.(orderedClient).listKeys(rangeStart(), p.KeysPerBatch)
			} else {
				found, err = c.(orderedClient).sync(p.KeysPerBatch)
			}
			return expect(found == p.KeysPerBatch, err)
		}
	case "patch":
		return func() error { return c.(*annealClient).patch(ownKey()) }
	case "document-get":
		return func() error {
			found, err := c.get(ownKey())
			return expect(len(found) > 0, err)
		}
	case "get", "consistent-get":
		return func() error {
			found, err := c.get(keyName(numbers.IntN(p.Keys)))
			return expect(len(found) == p.ValueBytes, err)
		}
	case "batch-put", "pipeline-put":
		values := make([][]byte, p.KeysPerBatch)
		for i := range values {
			values[i] = make([]byte, p.ValueBytes)
		}
		return func() error {
			for _, value := range values {
				random.Read(value)
			}
			return c.putAll(distinctKeys(p, numbers), values)
		}
	case "batch-get", "pipeline-get", "range":
		read := func() ([][]byte, error) { return c.getAll(distinctKeys(p, numbers)) }
		if p.Operation == "range" {
			read = func() ([][]byte, error) {
				return c.(orderedClient).list(rangeStart(), p.KeysPerBatch)
			}
		}
		return func() error {
			found, err := read()
			for _, value := range found {
				err = expect(len(value) == p.ValueBytes, err)
			}
			return expect(len(found) == p.KeysPerBatch, err)
		}
	case "compare-and-set":
		var versions [ownKeys]string
		set := func(own int) (err error) {
			random.Read(value)
			versions[own], err = c.compareAndSet(fmt.Sprintf("own-%d-%d", index, own), versions[own], value)
			if err != nil {
				versions[own] = ""
			}
			return err
		}
		// These writes precede the measurement, and tell the client the versions of its keys.
		for own := range ownKeys {
			check(set(own))
			setupWrites.Add(1)
		}
		return func() error { return set(numbers.IntN(ownKeys)) }
	case "increment":
		var previous int64
		return func() error {
			count, err := c.increment()
			hasGrown := count > previous
			previous = max(previous, count)
			return expect(hasGrown, err)
		}
	}
	write := map[string]func(string, []byte) error{"put": c.put, "consistent-put": c.replace}[p.Operation]
	return func() error {
		random.Read(value)
		return write(keyName(numbers.IntN(p.Keys)), value)
	}
}

// distinctKeys chooses the keys of a batch. An etcd transaction may not write a key twice.
func distinctKeys(p plan, numbers *rand.Rand) []string {
	keys := make([]string, 0, p.KeysPerBatch)
	for len(keys) < p.KeysPerBatch {
		if key := keyName(numbers.IntN(p.Keys)); !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

func keyName(number int) string {
	return fmt.Sprintf("key-%010d", number)
}

func newRandom(seed uint64, index int) *rand.ChaCha8 {
	var bytes [32]byte
	copy(bytes[:], fmt.Sprint(seed, index))
	return rand.NewChaCha8(bytes)
}

func cpuMicros() int64 {
	var usage syscall.Rusage
	check(syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return (usage.Utime.Nano() + usage.Stime.Nano()) / 1000
}

// expect returns the error of a request, or else an error if its answer was wrong.
func expect(isRight bool, err error) error {
	if err == nil && !isRight {
		return errWrongAnswer
	}
	return err
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
