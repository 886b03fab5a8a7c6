// Uses go-redis through Sentinel. clients.slow.test.ts describes the protocol on standard input and output.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
)

var ctx = context.Background()
var acknowledged int64

func expect[T comparable](command interface{ Result() (T, error) }, wanted T) {
	if got, err := command.Result(); err != nil || got != wanted {
		panic(fmt.Sprintf("%v: expected %v", command, wanted))
	}
}

func check(client *redis.Client) {
	expect(client.Set(ctx, "text", "a\x00\xff", time.Hour), "OK")
	expect(client.Get(ctx, "text"), "a\x00\xff")
	expect(client.SetNX(ctx, "text", "b", time.Hour), false)
	pipe := client.TxPipeline()
	pipe.HSet(ctx, "hash", "n", 1)
	sum := pipe.HIncrBy(ctx, "hash", "n", 2)
	pipe.Exec(ctx)
	expect(sum, 3)
	expect(redis.NewScript("return redis.call('hget', KEYS[1], 'n')").Run(ctx, client, []string{"hash"}), any("3"))
	err := client.Watch(ctx, func(tx *redis.Tx) error {
		client.Append(ctx, "text", "c")
		_, err := tx.TxPipelined(ctx, func(pipe redis.Pipeliner) error { return pipe.Del(ctx, "text").Err() })
		return err
	}, "text")
	if err != redis.TxFailedErr {
		panic(fmt.Sprintf("a transaction on a changed key has returned %v", err))
	}
	expect(client.Del(ctx, "text", "hash", "missing"), 2)
}

func step(client *redis.Client) string {
	count, err := client.Incr(ctx, "count").Result()
	if err != nil {
		return err.Error()
	}
	if count <= acknowledged {
		panic("an acknowledged increment is lost")
	}
	acknowledged = count
	return "ok"
}

func main() {
	client := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: "anneal", SentinelAddrs: os.Args[2:], Password: os.Args[1], SentinelPassword: os.Args[1], DB: 3,
		ReadTimeout: time.Minute,
	})
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if lines.Text() == "check" {
			check(client)
		}
		fmt.Println(step(client))
	}
}
