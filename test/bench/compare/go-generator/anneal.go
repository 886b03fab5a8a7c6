package main

import (
	"bufio"
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"time"
)

// An annealClient speaks HTTP/1.1 on a connection of its own. It does not use net/http, whose client
// needs several times the CPU time, on cores that the generator shares with the servers.
type annealClient struct {
	net.Conn
	in           *bufio.Reader
	out          *bufio.Writer
	host, bucket string
	// The body of the latest response. The next request overwrites it.
	body []byte
	// The ETag and the causal context of the latest response.
	etag, context []byte
}

// dialAnneal connects to the first node.
func dialAnneal(p plan) func() client {
	return func() client {
		conn, err := net.Dial("tcp", p.Addresses[0])
		check(err)
		return &annealClient{Conn: conn, in: bufio.NewReader(conn), out: bufio.NewWriter(conn), host: p.Addresses[0], bucket: p.Bucket}
	}
}

func (c *annealClient) put(key string, value []byte) error {
	return c.exchange("PUT", c.pathOf(key), value)
}

// replace has no condition, because every put into a consistent bucket is decided by consensus.
func (c *annealClient) replace(key string, value []byte) error {
	return c.put(key, value)
}

func (c *annealClient) compareAndSet(key, version string, value []byte) (string, error) {
	var headers []string
	if version != "" {
		headers = []string{"If-Match: " + version}
	}
	err := c.exchange("PUT", c.pathOf(key), value, headers...)
	return string(c.etag), expect(len(c.etag) > 0, err)
}

func (c *annealClient) get(key string) ([]byte, error) {
	err := c.exchange("GET", c.pathOf(key), nil)
	return c.body, err
}

func (c *annealClient) increment() (int64, error) {
	if err := c.exchange("POST", c.pathOf(counterKey)+"/increment", nil); err != nil {
		return 0, err
	}
	count, err := strconv.ParseInt(string(c.body), 10, 64)
	return count, expect(err == nil, nil)
}

func (c *annealClient) putAll(keys []string, values [][]byte) error {
	_, err := c.batch("put", keys, values)
	return err
}

func (c *annealClient) getAll(keys []string) ([][]byte, error) {
	return c.batch("get", keys, nil)
}

func (c *annealClient) update(key string, value []byte) error {
	if found, err := c.get(key); err != nil || len(found) != len(value) {
		return expect(false, err)
	}
	return c.exchange("PUT", c.pathOf(key), value, "Causal-Context: "+string(c.context))
}

func (c *annealClient) remove(key string) error {
	return c.exchange("DELETE", c.pathOf(key), nil)
}

func (c *annealClient) patch(key string) error {
	return c.exchange("PATCH", c.pathOf(key), []byte(`{"ops":[{"op":"increment","path":"/count"}]}`))
}

func (c *annealClient) putAtomically(keys []string, value []byte) error {
	var ops []map[string]any
	for _, key := range keys {
		ops = append(ops, map[string]any{"op": "put", "key": key, "value": value})
	}
	request, err := json.Marshal(map[string]any{"ops": ops})
	check(err)
	return c.exchange("POST", "/atomic/"+c.bucket, request)
}

// sync counts the events of a watch until it has synced. The stream needs a connection of its own.
func (c *annealClient) sync(int) (puts int, err error) {
	response, err := (&http.Client{Timeout: 12 * timeout}).Get("http://" + c.host + "/watch/" + c.bucket + "?values=true")
	if err != nil {
		return 0, err
	}
	defer response.Body.Close()
	lines := bufio.NewScanner(response.Body)
	lines.Buffer(nil, 1<<26)
	for lines.Scan() {
		switch string(lines.Bytes()) {
		case "event: put":
			puts++
		case "event: synced":
			return puts, nil
		}
	}
	return 0, expect(false, errorOfStatus(response.StatusCode))
}

func (c *annealClient) list(start string, count int) ([][]byte, error) {
	_, values, err := c.pages("values=true&start="+start, count)
	return values, err
}

func (c *annealClient) listKeys(start string, count int) (int, error) {
	keys, _, err := c.pages("start="+start, count)
	return keys, err
}

// pages asks for further pages if one is short.
func (c *annealClient) pages(query string, count int) (keys int, values [][]byte, err error) {
	for cursor := ""; keys < count; {
		path := fmt.Sprintf("/kv/%s?%s&limit=%d&cursor=%s", c.bucket, query, count-keys, cursor)
		if err := c.exchange("GET", path, nil); err != nil {
			return 0, nil, err
		}
		var page struct {
			Cursor string
			Keys   []string
			Items  []struct{ Value []byte }
		}
		if json.Unmarshal(c.body, &page) != nil {
			return 0, nil, errWrongAnswer
		}
		keys += len(page.Keys)
		for _, item := range page.Items {
			values = append(values, item.Value)
		}
		if cursor = page.Cursor; cursor == "" {
			break
		}
	}
	return keys, values, nil
}

// batch runs one operation on each key, and returns the values in the results.
func (c *annealClient) batch(operation string, keys []string, values [][]byte) ([][]byte, error) {
	request := []byte(`{"ops":[`)
	for i, key := range keys {
		if i > 0 {
			request = append(request, ',')
		}
		request = fmt.Appendf(request, `{"op":"%s","bucket":"%s","key":"%s"`, operation, c.bucket, key)
		if values != nil {
			request = append(request, `,"value":"`...)
			request = append(base64.StdEncoding.AppendEncode(request, values[i]), '"')
		}
		request = append(request, '}')
	}
	if err := c.exchange("POST", "/kv/batch", append(request, "]}"...)); err != nil {
		return nil, err
	}
	var response struct {
		Results []struct {
			Status int
			Value  []byte
		}
	}
	if json.Unmarshal(c.body, &response) != nil || len(response.Results) != len(keys) {
		return nil, errWrongAnswer
	}
	found := make([][]byte, len(keys))
	for i, result := range response.Results {
		if err := errorOfStatus(result.Status); err != nil {
			return nil, err
		}
		found[i] = result.Value
	}
	return found, nil
}

func (c *annealClient) pathOf(key string) string {
	return "/kv/" + c.bucket + "/" + key
}

// exchange sends a request and reads the body of its response. A broken connection ends the program.
func (c *annealClient) exchange(method, path string, body []byte, headers ...string) error {
	c.SetDeadline(time.Now().Add(timeout))
	fmt.Fprintf(c.out, "%s %s HTTP/1.1\r\nHost: %s\r\n", method, path, c.host)
	if method != "GET" {
		fmt.Fprintf(c.out, "Content-Length: %d\r\n", len(body))
	}
	for _, header := range headers {
		c.out.WriteString(header + "\r\n")
	}
	c.out.WriteString("\r\n")
	c.out.Write(body)
	check(c.out.Flush())

	status, err := strconv.Atoi(string(bytes.Fields(c.readLine())[1]))
	check(err)
	length, isChunked := 0, false
	for line := c.readLine(); len(line) > 0; line = c.readLine() {
		name, value, _ := bytes.Cut(line, []byte(": "))
		if bytes.EqualFold(name, []byte("content-length")) {
			length, err = strconv.Atoi(string(value))
			check(err)
		}
		if bytes.EqualFold(name, []byte("etag")) {
			c.etag = append(c.etag[:0], value...)
		}
		if bytes.EqualFold(name, []byte("causal-context")) {
			c.context = append(c.context[:0], value...)
		}
		isChunked = isChunked || bytes.EqualFold(name, []byte("transfer-encoding"))
	}
	c.body = c.body[:0]
	if isChunked {
		c.readChunks()
	} else {
		c.readBody(length)
	}
	return errorOfStatus(status)
}

func (c *annealClient) readChunks() {
	for {
		length, err := strconv.ParseInt(string(c.readLine()), 16, 32)
		check(err)
		c.readBody(int(length))
		c.readLine()
		if length == 0 {
			return
		}
	}
}

// readBody appends the next bytes of the connection to the body.
func (c *annealClient) readBody(length int) {
	start := len(c.body)
	c.body = append(c.body, make([]byte, length)...)
	_, err := io.ReadFull(c.in, c.body[start:])
	check(err)
}

// readLine returns a line without its end. The next read overwrites it.
func (c *annealClient) readLine() []byte {
	line, err := c.in.ReadSlice('\n')
	check(err)
	return bytes.TrimSuffix(line, []byte("\r\n"))
}

func errorOfStatus(status int) error {
	if status >= 300 {
		return fmt.Errorf("status_%d", status)
	}
	return nil
}
