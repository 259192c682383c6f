// Starts an image with the Redis module of Testcontainers, as its users do, and uses it through go-redis.
//
// Usage: driver IMAGE NETWORK REDIS-CONF
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	goredis "github.com/redis/go-redis/v9"
	"github.com/testcontainers/testcontainers-go"
	"github.com/testcontainers/testcontainers-go/modules/redis"
	"github.com/testcontainers/testcontainers-go/network"
)

// Returns the value of the parameter that the option should have set.
func use(parameter string, options ...testcontainers.ContainerCustomizer) (string, error) {
	ctx := context.Background()
	options = append(options, network.WithNetworkName(nil, os.Args[2]))
	container, err := redis.Run(ctx, os.Args[1], options...)
	defer testcontainers.TerminateContainer(container)
	if err != nil {
		return "", err
	}
	address, err := container.ConnectionString(ctx)
	if err != nil {
		return "", err
	}
	settings, err := goredis.ParseURL(address)
	if err != nil {
		return "", err
	}
	settings.TLSConfig = container.TLSConfig()
	client := goredis.NewClient(settings)
	defer client.Close()
	if count, err := client.Incr(ctx, "starts").Result(); err != nil || count != 1 {
		return "", fmt.Errorf("INCR: %d, %v", count, err)
	}
	values, err := client.ConfigGet(ctx, parameter).Result()
	return values[parameter], err
}

func show(parameter string, options ...testcontainers.ContainerCustomizer) {
	value, err := use(parameter, options...)
	if err != nil {
		log.Fatalf("%s: %v", parameter, err)
	}
	fmt.Println(parameter, value)
}

func main() {
	show("port")
	show("save", redis.WithSnapshotting(10, 1))
	show("loglevel", redis.WithLogLevel(redis.LogLevelVerbose))
	show("maxmemory", redis.WithConfigFile(os.Args[3]))
	show("tls-port", redis.WithTLS())
}
