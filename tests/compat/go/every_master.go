// go-redis' Cluster client, as test_every_master.py describes.
package main

import (
	"bufio"
	"context"
	"fmt"
	"os"
	"sync/atomic"

	"github.com/redis/go-redis/v9"
)

func everyMaster(client *redis.ClusterClient) {
	var events atomic.Int64
	actions := map[string]func(node *redis.Client) (int64, error){
		"scan": func(node *redis.Client) (count int64, err error) {
			keys := node.Scan(ctx, 0, "", 20).Iterator()
			for keys.Next(ctx) {
				count++
			}
			return count, keys.Err()
		},
		"keys": func(node *redis.Client) (int64, error) {
			keys, err := node.Keys(ctx, "*").Result()
			return int64(len(keys)), err
		},
		"dbsize": func(node *redis.Client) (int64, error) { return node.DBSize(ctx).Result() },
		"script": func(node *redis.Client) (int64, error) {
			return node.Eval(ctx, "return #redis.call('KEYS', '*')", nil).Int64()
		},
		"flush": func(node *redis.Client) (int64, error) { return 0, node.FlushDB(ctx).Err() },
		"subscribe": func(node *redis.Client) (int64, error) {
			subscriber := node.Subscribe(ctx, "__keyevent@0__:set")
			_, err := subscriber.Receive(ctx)
			go func() {
				for range subscriber.Channel() {
					events.Add(1)
				}
			}()
			return 0, err
		},
	}
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if lines.Text() == "events" {
			fmt.Println(events.Load())
			continue
		}
		var sum atomic.Int64
		err := client.ForEachMaster(ctx, func(_ context.Context, node *redis.Client) error {
			count, err := actions[lines.Text()](node)
			sum.Add(count)
			return err
		})
		if err != nil {
			fmt.Println(err)
		} else {
			fmt.Println(sum.Load())
		}
	}
}
