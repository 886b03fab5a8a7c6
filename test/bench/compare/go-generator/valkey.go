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

// A valkeyClient has a connection of its own, because WAITAOF blocks the connection that sends it.
type valkeyClient struct {
	net.Conn
	in  *bufio.Reader
	out *bufio.Writer
	// The number of replicas that must have synced a write.
	replicas int
}

// dialValkey connects to the primary, which has the first address.
func dialValkey(p plan) func() client {
	replicas := 1
	if p.Operation == "ready" || p.Operation == "preload" {
		replicas = len(p.Addresses) - 1
	}
	return func() client {
		conn, err := net.Dial("tcp", p.Addresses[0])
		check(err)
		return &valkeyClient{conn, bufio.NewReader(conn), bufio.NewWriter(conn), replicas}
	}
}

func (c *valkeyClient) put(key string, value []byte) error {
	answer, err := c.write("SET", key, string(value))
	return expect(answer == "+OK", err)
}

func (c *valkeyClient) putAll(keys []string, values [][]byte) error {
	command := []string{"MSET"}
	for i, key := range keys {
		command = append(command, key, string(values[i]))
	}
	answer, err := c.write(command...)
	return expect(answer == "+OK", err)
}

func (c *valkeyClient) replace(key string, value []byte) error {
	answer, err := c.write("SET", key, string(value), "XX")
	return expect(answer == "+OK", err)
}

func (c *valkeyClient) increment() (int64, error) {
	answer, err := c.write("INCR", counterKey)
	count, isNumber := numberAfter(":", answer)
	return int64(count), expect(isNumber, err)
}

func (c *valkeyClient) get(key string) ([]byte, error) {
	c.queue("GET", key)
	length, isNumber := numberAfter("$", c.exchange(1)[0])
	if !isNumber || length < 0 {
		return nil, errWrongAnswer
	}
	value := make([]byte, length+len("\r\n"))
	_, err := io.ReadFull(c.in, value)
	check(err)
	return value[:length], nil
}

// write sends a command and WAITAOF in one pipeline. It returns the command's answer once the write is synced.
func (c *valkeyClient) write(command ...string) (string, error) {
	c.queue(command...)
	c.queue("WAITAOF", "1", strconv.Itoa(c.replicas), "0")
	// WAITAOF answers with an array of two numbers: the syncs on the primary, and on replicas.
	lines := c.exchange(4)
	synced, _ := numberAfter(":", lines[3])
	return lines[0], expect(lines[2] == ":1" && synced >= c.replicas, nil)
}

func (c *valkeyClient) queue(command ...string) {
	c.SetDeadline(time.Now().Add(timeout))
	fmt.Fprintf(c.out, "*%d\r\n", len(command))
	for _, word := range command {
		fmt.Fprintf(c.out, "$%d\r\n%s\r\n", len(word), word)
	}
}

// exchange sends the queued commands and reads lines of their answers. A broken connection or an
// error ends the program, because the later answers could no longer be matched to their commands.
func (c *valkeyClient) exchange(count int) []string {
	check(c.out.Flush())
	lines := make([]string, count)
	for i := range lines {
		line, err := c.in.ReadString('\n')
		check(err)
		lines[i] = strings.TrimSuffix(line, "\r\n")
		if line[0] == '-' {
			check(errors.New(lines[i][1:]))
		}
	}
	return lines
}

func numberAfter(prefix, line string) (int, bool) {
	digits, hasPrefix := strings.CutPrefix(line, prefix)
	number, err := strconv.Atoi(digits)
	return number, hasPrefix && err == nil
}
