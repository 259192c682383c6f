package cluster

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"sync"
)

// Link is what is wrong on the way from one node to another.
type Link struct {
	Loss      int  // packets of a hundred that are lost
	Silent    bool // data is lost, acknowledgements are not: connections stay, and nothing arrives
	Twice     int  // packets of a hundred that arrive twice
	Corrupt   int  // packets of a hundred in which a byte of data is another one, unnoticed by TCP
	CorruptAt int  // which byte of their data
}

// Cut loses everything.
var Cut = Link{Loss: 100}

type links struct {
	lock  sync.Mutex
	wrong map[*Node]map[*Node]Link // by who receives, then by who sends
}

const linksTable = "flashkv_jepsen"

// No acknowledgement without data has so many bytes, and no frame between nodes has fewer.
const acknowledgementSizeMax = 84

// Headers of a packet with data: TCP's has time stamps.
const ipHeaderSize, tcpHeaderSize = 20, 32

// SetLinks puts links between nodes in a state; all others are good.
func (c *Cluster) SetLinks(wrong map[[2]*Node]Link) error {
	c.links.lock.Lock()
	defer c.links.lock.Unlock()
	c.links.wrong = map[*Node]map[*Node]Link{}
	for pair, link := range wrong {
		if c.links.wrong[pair[1]] == nil {
			c.links.wrong[pair[1]] = map[*Node]Link{}
		}
		c.links.wrong[pair[1]][pair[0]] = link
	}
	for _, node := range c.Nodes() {
		if err := c.writeRules(node); err != nil {
			return err
		}
	}
	return nil
}

// writeRules replaces all rules of a node's network in one step.
func (c *Cluster) writeRules(node *Node) error {
	var text strings.Builder
	fmt.Fprintf(&text, "table ip %[1]s\ndelete table ip %[1]s\ntable ip %[1]s {\n  chain arriving {\n", linksTable)
	text.WriteString("    type filter hook input priority 0\n")
	for sender, link := range c.links.wrong[node] {
		if link.Corrupt > 0 {
			// Only what nodes say as peers: a node that joins is a client at first, and Redis' protocol has no checksum.
			at := tcpHeaderSize + link.CorruptAt
			fmt.Fprintf(&text, "    ip saddr %s tcp dport %d tcp doff %d ip length > %d numgen random mod 100 < %d @th,%d,8 set 0x58 counter\n",
				sender.machine.address, peerPort, tcpHeaderSize/4, ipHeaderSize+at+1, link.Corrupt, 8*at)
		}
		if link.Loss == 0 {
			continue
		}
		fmt.Fprintf(&text, "    ip saddr %s", sender.machine.address)
		if link.Silent {
			fmt.Fprintf(&text, " ip length > %d", acknowledgementSizeMax)
		}
		if link.Loss < 100 {
			fmt.Fprintf(&text, " numgen random mod 100 < %d", link.Loss)
		}
		text.WriteString(" counter drop\n")
	}
	text.WriteString("  }\n  chain leaving {\n    type filter hook output priority 0\n")
	for receiver, senders := range c.links.wrong {
		if link := senders[node]; link.Twice > 0 {
			fmt.Fprintf(&text, "    ip daddr %[1]s numgen random mod 100 < %[2]d counter dup to %[1]s\n", receiver.machine.address, link.Twice)
		}
	}
	text.WriteString("  }\n}\n")
	_, err := node.machine.run(text.String(), "nft", "-f", "-")
	return err
}

var counters = regexp.MustCompile(`counter packets (\d+)`)

// PacketsHit counts those that were lost, repeated or changed since SetLinks: the proof that something was.
func (c *Cluster) PacketsHit() (int64, error) {
	var sum int64
	for _, node := range c.Nodes() {
		rules, err := node.machine.run("", "nft", "list", "table", "ip", linksTable)
		if err != nil {
			return 0, err
		}
		for _, match := range counters.FindAllStringSubmatch(rules, -1) {
			count, err := strconv.ParseInt(match[1], 10, 64)
			if err != nil {
				return 0, err
			}
			sum += count
		}
	}
	return sum, nil
}

// Slow lets a node send only so many kilobits a second, to anybody; 0: as fast as it can.
func (n *Node) Slow(kilobits int) error {
	if kilobits == 0 {
		_, err := n.machine.run("", "tc", "qdisc", "del", "dev", wireName, "root")
		return err
	}
	_, err := n.machine.run("", "tc", "qdisc", "replace", "dev", wireName, "root", "tbf", "rate",
		fmt.Sprintf("%dkbit", kilobits), "burst", "8k", "latency", "1s")
	return err
}
