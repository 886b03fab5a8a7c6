package main

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"runtime/debug"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
)

const idleConnectionsMax = 10_000

// The errors of the network name their ports, so they are counted as one.
var errConnection = errors.New("connection_failed")

// A sender puts the value, or gets the key if the value is nil. A missing key is no error.
type sender func(ctx context.Context, key string, value []byte) error

var senders = map[string]func(plan) sender{
	"anneal":       httpSender,
	"anneal-redis": redisSender,
	"etcd":         etcdSender,
}

// offer sends puts and gets in turns at planned times, however many are outstanding, and repeats none.
// The latency and the patience count from the planned time.
func offer(p plan) result {
	debug.SetGCPercent(400)
	send, random := senders[p.Store](p), newRandom(p.Seed, 0)
	r := result{Latencies: map[int64]int{}, Errors: map[string]int{}, Successes: make([]int, len(p.Rates))}
	var lock sync.Mutex
	var group sync.WaitGroup
	start, cpuBefore := time.Now(), cpuMicros()
	if p.StartAtMs != 0 {
		start = start.Add(time.Until(time.UnixMilli(p.StartAtMs)))
	}
	var isStopped atomic.Bool
	if p.UntilEndOfInput {
		go func() {
			io.Copy(io.Discard, os.Stdin)
			isStopped.Store(true)
		}()
	}
schedule:
	for second, rate := range p.Rates {
		for index := range rate {
			planned := start.Add(time.Duration(second*rate+index) * time.Second / time.Duration(rate))
			var value []byte
			if p.OnlyPuts || index%2 == 0 {
				value = make([]byte, p.ValueBytes)
				random.Read(value)
			}
			time.Sleep(time.Until(planned))
			if isStopped.Load() {
				break schedule
			}
			group.Go(func() {
				patience := time.Duration(p.PatienceMs) * time.Millisecond
				ctx, cancel := context.WithDeadline(context.Background(), planned.Add(patience))
				defer cancel()
				err := send(ctx, keyName(rand.IntN(p.Keys)), value)
				latency := time.Since(planned)
				lock.Lock()
				defer lock.Unlock()
				if latency >= patience {
					r.Errors["gave_up"]++
				} else if err != nil {
					r.Errors[err.Error()]++
				} else {
					r.Latencies[max(1, latency.Microseconds())]++
					r.Successes[second]++
				}
			})
		}
	}
	group.Wait()
	r.ElapsedMs, r.CPUMicros = time.Since(start).Seconds()*1000, cpuMicros()-cpuBefore
	return r
}

// httpSender uses Go's standard client, which closes the connection of a request that it gives up.
func httpSender(p plan) sender {
	web := http.Client{Transport: &http.Transport{
		DialContext:         (&net.Dialer{Timeout: 30 * time.Second}).DialContext,
		TLSClientConfig:     &tls.Config{InsecureSkipVerify: true},
		MaxIdleConnsPerHost: idleConnectionsMax,
		DisableKeepAlives:   p.NoKeepAlive,
	}}
	scheme := "http://"
	if p.TLS {
		scheme = "https://"
	}
	return func(ctx context.Context, key string, value []byte) error {
		method := "PUT"
		if value == nil {
			method = "GET"
		}
		url := scheme + anyAddress(p) + "/kv/" + p.Bucket + "/" + key
		request, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(value))
		check(err)
		response, err := web.Do(request)
		if err != nil {
			return errConnection
		}
		defer response.Body.Close()
		if _, err := io.Copy(io.Discard, response.Body); err != nil {
			return errConnection
		}
		if response.StatusCode == http.StatusNotFound {
			return nil
		}
		return errorOfStatus(response.StatusCode)
	}
}

// etcdSender uses etcd's own client, which keeps one connection to each member.
func etcdSender(p plan) sender {
	kv, err := etcd.New(etcd.Config{Endpoints: p.Addresses, Logger: zap.NewNop()})
	check(err)
	return func(ctx context.Context, key string, value []byte) (err error) {
		if value == nil {
			_, err = kv.Get(ctx, key)
		} else {
			_, err = kv.Put(ctx, key, string(value))
		}
		return err
	}
}

// redisSender sends one command at a time on each connection of a pool, and closes a connection on which it gives up.
func redisSender(p plan) sender {
	idle := make(chan *redisClient, idleConnectionsMax)
	return func(ctx context.Context, key string, value []byte) error {
		var c *redisClient
		select {
		case c = <-idle:
		default:
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", anyAddress(p))
			if err != nil {
				return errConnection
			}
			c = &redisClient{conn, bufio.NewReader(conn), bufio.NewWriter(conn), 0}
		}
		if value == nil {
			c.queue("GET", key)
		} else {
			c.queue("SET", key, string(value))
		}
		deadline, _ := ctx.Deadline()
		c.SetDeadline(deadline)
		// If the write fails, so does the read.
		c.out.Flush()
		line, err := c.in.ReadString('\n')
		line = strings.TrimSpace(line)
		if length, isValue := numberAfter("$", line); err == nil && isValue && length >= 0 {
			_, err = c.in.Discard(length + len("\r\n"))
		}
		if err != nil {
			c.Close()
			return errConnection
		}
		select {
		case idle <- c:
		default:
			c.Close()
		}
		return errorIn([]string{line})
	}
}

func anyAddress(p plan) string {
	return p.Addresses[rand.IntN(len(p.Addresses))]
}
