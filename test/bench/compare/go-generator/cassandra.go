package main

import (
	"errors"

	gocql "github.com/apache/cassandra-gocql-driver/v2"
)

// A cassandraClient uses the table that ../cassandra-store.ts creates. The driver prepares each statement once.
type cassandraClient struct {
	session *gocql.Session
	reads   gocql.Consistency
}

// dialCassandra connects to all nodes, and sends each request to the first replica of its key. All clients share those connections.
func dialCassandra(p plan) func() client {
	cluster := gocql.NewCluster(p.Addresses...)
	cluster.Keyspace, cluster.Timeout, cluster.NumConns = "bench", timeout, 1
	cluster.Consistency, cluster.SerialConsistency = gocql.Quorum, gocql.Serial
	cluster.PoolConfig.HostSelectionPolicy = gocql.TokenAwareHostPolicy(gocql.RoundRobinHostPolicy())
	session, err := cluster.CreateSession()
	check(err)
	reads := gocql.Quorum
	if p.Operation == "consistent-get" {
		reads = gocql.Serial
	}
	return func() client { return &cassandraClient{session, reads} }
}

func (c *cassandraClient) put(key string, value []byte) error {
	return c.session.Query("INSERT INTO kv (key, value) VALUES (?, ?)", key, value).Exec()
}

func (c *cassandraClient) putAll(keys []string, values [][]byte) (err error) {
	for i := 0; i < len(keys) && err == nil; i++ {
		err = c.put(keys[i], values[i])
	}
	return err
}

func (c *cassandraClient) replace(key string, value []byte) error {
	return c.transact("UPDATE kv SET value = ? WHERE key = ? IF EXISTS", value, key)
}

// compareAndSet uses the value itself as its version.
func (c *cassandraClient) compareAndSet(key, version string, value []byte) (string, error) {
	if version == "" {
		// This condition always holds. Plain writes must not be mixed with transactions on one key.
		return string(value), c.transact("UPDATE kv SET value = ? WHERE key = ? IF value != 0x00", value, key)
	}
	return string(value), c.transact("UPDATE kv SET value = ? WHERE key = ? IF value = ?", value, key, []byte(version))
}

// transact runs a lightweight transaction. With Paxos v2 it is durable once a quorum has accepted it, so it does not wait for the commit.
func (c *cassandraClient) transact(statement string, values ...any) error {
	isApplied, err := c.session.Query(statement, values...).Consistency(gocql.Any).MapScanCAS(map[string]any{})
	return expect(isApplied, err)
}

func (c *cassandraClient) get(key string) (value []byte, err error) {
	err = c.session.Query("SELECT value FROM kv WHERE key = ?", key).Consistency(c.reads).Scan(&value)
	return value, err
}

func (c *cassandraClient) getAll([]string) ([][]byte, error) {
	return nil, errors.ErrUnsupported
}

func (c *cassandraClient) increment() (int64, error) {
	return 0, errors.ErrUnsupported
}
