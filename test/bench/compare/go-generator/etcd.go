package main

import (
	"context"
	"errors"
	"slices"
	"strconv"

	etcd "go.etcd.io/etcd/client/v3"
)

type etcdClient struct {
	kv etcd.KV
	// The counter as this client last saw it, and the revision of that value.
	count, revision int64
}

// dialEtcd connects to the leader, which saves each request a hop. All clients share that gRPC connection.
func dialEtcd(p plan) func() client {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	for _, address := range p.Addresses {
		member, err := etcd.New(etcd.Config{Endpoints: []string{address}})
		check(err)
		status, err := member.Status(ctx, address)
		check(err)
		if status.Leader == status.Header.MemberId {
			return func() client { return &etcdClient{kv: member} }
		}
		member.Close()
	}
	check(errors.New("etcd has no leader"))
	return nil
}

func (c *etcdClient) put(key string, value []byte) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	_, err := c.kv.Put(ctx, key, string(value))
	return err
}

func (c *etcdClient) putAll(keys []string, values [][]byte) error {
	puts := make([]etcd.Op, len(keys))
	for i, key := range keys {
		puts[i] = etcd.OpPut(key, string(values[i]))
	}
	_, err := c.transact(nil, puts)
	return err
}

func (c *etcdClient) replace(key string, value []byte) error {
	exists := etcd.Compare(etcd.CreateRevision(key), ">", 0)
	answer, err := c.transact([]etcd.Cmp{exists}, []etcd.Op{etcd.OpPut(key, string(value))})
	return expect(err == nil && answer.Succeeded, err)
}

func (c *etcdClient) compareAndSet(key, version string, value []byte) (string, error) {
	var conditions []etcd.Cmp
	if revision, err := strconv.ParseInt(version, 10, 64); err == nil {
		conditions = []etcd.Cmp{etcd.Compare(etcd.ModRevision(key), "=", revision)}
	}
	answer, err := c.transact(conditions, []etcd.Op{etcd.OpPut(key, string(value))})
	if err != nil {
		return "", err
	}
	return strconv.FormatInt(answer.Header.Revision, 10), expect(answer.Succeeded, nil)
}

// get is linearizable, which is etcd's default.
func (c *etcdClient) get(key string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	answer, err := c.kv.Get(ctx, key)
	if err != nil || len(answer.Kvs) != 1 {
		return nil, expect(false, err)
	}
	return answer.Kvs[0].Value, nil
}

// getAll reads the keys in one transaction.
func (c *etcdClient) getAll(keys []string) ([][]byte, error) {
	gets := make([]etcd.Op, len(keys))
	for i, key := range keys {
		gets[i] = etcd.OpGet(key)
	}
	answer, err := c.transact(nil, gets)
	if err != nil {
		return nil, err
	}
	var values [][]byte
	for _, response := range answer.Responses {
		for _, found := range response.GetResponseRange().Kvs {
			values = append(values, found.Value)
		}
	}
	return values, nil
}

func (c *etcdClient) update(key string, value []byte) error {
	if found, err := c.get(key); err != nil || len(found) != len(value) {
		return expect(false, err)
	}
	return c.put(key, value)
}

func (c *etcdClient) remove(key string) error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	answer, err := c.kv.Delete(ctx, key)
	return expect(err == nil && answer.Deleted == 1, err)
}

func (c *etcdClient) putAtomically(keys []string, value []byte) error {
	return c.putAll(keys, slices.Repeat([][]byte{value}, len(keys)))
}

// sync is a range, because a watch of etcd brings only the changes.
func (c *etcdClient) sync(count int) (int, error) {
	values, err := c.list(keyName(0), count)
	return len(values), err
}

func (c *etcdClient) list(start string, count int) ([][]byte, error) {
	return c.readRange(start, count)
}

func (c *etcdClient) listKeys(start string, count int) (int, error) {
	found, err := c.readRange(start, count, etcd.WithKeysOnly())
	return len(found), err
}

// readRange names the end of its range, because etcd otherwise counts all keys up to the end of the store.
func (c *etcdClient) readRange(start string, count int, options ...etcd.OpOption) ([][]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	first, err := strconv.Atoi(start[len("key-"):])
	check(err)
	answer, err := c.kv.Get(ctx, start, append(options, etcd.WithRange(keyName(first+count)))...)
	if err != nil {
		return nil, err
	}
	var values [][]byte
	for _, found := range answer.Kvs {
		values = append(values, found.Value)
	}
	return values, nil
}

// increment is a compare-and-swap loop. A lost attempt returns the current value, so each attempt is one request.
func (c *etcdClient) increment() (int64, error) {
	for ; ; retries.Add(1) {
		isCurrent := etcd.Compare(etcd.ModRevision(counterKey), "=", c.revision)
		write := etcd.OpPut(counterKey, strconv.FormatInt(c.count+1, 10))
		answer, err := c.transact([]etcd.Cmp{isCurrent}, []etcd.Op{write}, etcd.OpGet(counterKey))
		if err != nil {
			return 0, err
		}
		if answer.Succeeded {
			c.count, c.revision = c.count+1, answer.Header.Revision
			return c.count, nil
		}
		found := answer.Responses[0].GetResponseRange().Kvs
		if len(found) != 1 {
			return 0, errWrongAnswer
		}
		if c.count, err = strconv.ParseInt(string(found[0].Value), 10, 64); err != nil {
			return 0, errWrongAnswer
		}
		c.revision = found[0].ModRevision
	}
}

func (c *etcdClient) transact(conditions []etcd.Cmp, then []etcd.Op, otherwise ...etcd.Op) (*etcd.TxnResponse, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return c.kv.Txn(ctx).If(conditions...).Then(then...).Else(otherwise...).Commit()
}
