package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"time"
)

// A redisClient has a connection of its own, because WAITAOF blocks the connection that sends it.
type redisClient struct {
	net.Conn
	in  *bufio.Reader
	out *bufio.Writer
	// The number of replicas that WAITAOF waits for after a write. With 0 the client sends no WAITAOF.
	replicas int
}

// dialValkey connects to the primary, which has the first address.
func dialValkey(p plan) func() client {
	if p.Operation == "ready" || p.Operation == "preload" {
		return dialRedis(p.Addresses[0], len(p.Addresses)-1)
	}
	return dialRedis(p.Addresses[0], 1)
}

// dialAnnealRedis connects to the first node. Anneal confirms a write only when a majority has synced it.
func dialAnnealRedis(p plan) func() client {
	return dialRedis(p.Addresses[0], 0)
}

func dialRedis(address string, replicas int) func() client {
	return func() client {
		conn, err := net.Dial("tcp", address)
		check(err)
		return &redisClient{conn, bufio.NewReader(conn), bufio.NewWriterSize(conn, 64*1024), replicas}
	}
}

func (c *redisClient) put(key string, value []byte) error {
	return c.putAll([]string{key}, [][]byte{value})
}

// putAll sends a pipeline with one SET for each key.
func (c *redisClient) putAll(keys []string, values [][]byte) error {
	for i, key := range keys {
		c.queue("SET", key, string(values[i]))
	}
	answers, err := c.commit(len(keys))
	for _, answer := range answers {
		err = expect(answer == "+OK", err)
	}
	return err
}

func (c *redisClient) replace(key string, value []byte) error {
	c.queue("SET", key, string(value), "XX")
	answers, err := c.commit(1)
	return expect(answers[0] == "+OK", err)
}

// compareAndSet uses the value itself as its version.
func (c *redisClient) compareAndSet(key, version string, value []byte) (string, error) {
	if version == "" {
		return string(value), c.put(key, value)
	}
	c.queue("SET", key, string(value), "IFEQ", version)
	answers, err := c.commit(1)
	return string(value), expect(answers[0] == "+OK", err)
}

func (c *redisClient) increment() (int64, error) {
	c.queue("INCR", counterKey)
	answers, err := c.commit(1)
	count, isNumber := numberAfter(":", answers[0])
	return int64(count), expect(isNumber, err)
}

func (c *redisClient) get(key string) ([]byte, error) {
	values, err := c.getAll([]string{key})
	return values[0], err
}

// getAll sends a pipeline with one GET for each key.
func (c *redisClient) getAll(keys []string) (values [][]byte, err error) {
	for _, key := range keys {
		c.queue("GET", key)
	}
	check(c.out.Flush())
	values = make([][]byte, len(keys))
	for i := range values {
		lines := c.readLines(1)
		length, isNumber := numberAfter("$", lines[0])
		if !isNumber || length < 0 {
			err = expect(false, errorIn(lines))
			continue
		}
		value := make([]byte, length+len("\r\n"))
		_, readErr := io.ReadFull(c.in, value)
		check(readErr)
		values[i] = value[:length]
	}
	return values, err
}

// commit sends the queued writes, and returns their answers once the writes are synced.
func (c *redisClient) commit(writes int) ([]string, error) {
	if c.replicas == 0 {
		check(c.out.Flush())
		answers := c.readLines(writes)
		return answers, errorIn(answers)
	}
	c.queue("WAITAOF", "1", strconv.Itoa(c.replicas), "0")
	check(c.out.Flush())
	answers := c.readLines(writes)
	// WAITAOF answers with an array of two numbers: the syncs on the primary, and on replicas.
	if err := errorIn(c.readLines(1)); err != nil {
		return answers, err
	}
	syncs := c.readLines(2)
	onReplicas, _ := numberAfter(":", syncs[1])
	return answers, expect(syncs[0] == ":1" && onReplicas >= c.replicas, errorIn(answers))
}

func (c *redisClient) queue(command ...string) {
	c.SetDeadline(time.Now().Add(timeout))
	fmt.Fprintf(c.out, "*%d\r\n", len(command))
	for _, word := range command {
		fmt.Fprintf(c.out, "$%d\r\n%s\r\n", len(word), word)
	}
}

// readLines reads lines of answers. A broken connection ends the program.
func (c *redisClient) readLines(count int) []string {
	lines := make([]string, count)
	for i := range lines {
		line, err := c.in.ReadString('\n')
		check(err)
		lines[i] = strings.TrimSuffix(line, "\r\n")
	}
	return lines
}

// errorIn returns the first error reply among the answers, or nil if there is none.
func errorIn(answers []string) error {
	for _, answer := range answers {
		if message, isError := strings.CutPrefix(answer, "-"); isError {
			return errors.New(message)
		}
	}
	return nil
}

func numberAfter(prefix, line string) (int, bool) {
	digits, hasPrefix := strings.CutPrefix(line, prefix)
	number, err := strconv.Atoi(digits)
	return number, hasPrefix && err == nil
}
