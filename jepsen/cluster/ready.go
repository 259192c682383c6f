package cluster

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"
)

// balancer polls like a Kubernetes readiness probe: on a new connection, with a timeout of a second.
var balancer = http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true}}

func (n *Node) httpAddress() string {
	if !n.cluster.config.HTTP {
		return "off"
	}
	return fmt.Sprintf("%s:%d", n.machine.address, httpPort)
}

// CheckReady returns the reason why a load balancer would not use the node, or nil. It requires Config.HTTP.
func (n *Node) CheckReady() error {
	response, err := balancer.Get("http://" + n.httpAddress() + "/readyz")
	if err != nil {
		return err
	}
	defer response.Body.Close()
	reason, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%d %s", response.StatusCode, strings.TrimSpace(string(reason)))
	}
	return err
}

// WaitReady waits until each node has reported that it is ready.
func (c *Cluster) WaitReady(limit time.Duration) error {
	deadline := time.Now().Add(limit)
	for _, node := range c.Nodes() {
		for err := node.CheckReady(); err != nil; err = node.CheckReady() {
			if time.Now().After(deadline) {
				return fmt.Errorf("%s is not ready within %v: %w; its log is %s", node.Name, limit, err, node.LogPath())
			}
			time.Sleep(lookInterval)
		}
	}
	return nil
}
