package nemesis

import (
	"fmt"
	"time"

	"flashkv/jepsen/cluster"
)

// memberLimit is for a change of the members once all other faults are over.
const memberLimit = 40 * time.Second

// ask lets any node take a command about members. The leader refuses a change for a while after another one, or when it
// has only begun to lead.
func (n *Nemesis) ask(words ...any) error {
	var err error
	for deadline := time.Now().Add(memberLimit); time.Now().Before(deadline); time.Sleep(200 * time.Millisecond) {
		for _, node := range n.running() {
			if _, err = node.Ask(serveLimit, words...); err == nil {
				return nil
			}
		}
	}
	return fmt.Errorf("%v: %w", words, err)
}

// row is what the leader says of a member: its id, its role, and what it waits for.
func (n *Nemesis) row(node *cluster.Node) (id, role, waits string) {
	leader := n.cluster.Leader()
	if leader == nil {
		return "", "", "nobody leads"
	}
	reply, err := leader.Ask(time.Second, "KV.MEMBER", "LIST")
	if err != nil {
		return "", "", err.Error()
	}
	rows, _ := reply.([]any)
	for _, row := range rows {
		fields, _ := row.([]any)
		if len(fields) > 6 && fields[0] == node.Name {
			return fmt.Sprint(fields[1]), fmt.Sprint(fields[4]), fmt.Sprint(fields[6])
		}
	}
	return "", "", "it is no member"
}

// waitVoter waits until a node votes, and is not the one that had its name before.
func (n *Nemesis) waitVoter(node *cluster.Node, idBefore string) error {
	var waits string
	for deadline := time.Now().Add(memberLimit); time.Now().Before(deadline); time.Sleep(100 * time.Millisecond) {
		var id, role string
		if id, role, waits = n.row(node); id != idBefore && role == "voter" {
			return nil
		}
	}
	return fmt.Errorf("%s is no voter after %v: %s", node.Name, memberLimit, waits)
}

// member lets a new node join, and then removes an old one.
func (n *Nemesis) member() (*trouble, error) {
	old := n.running()
	if len(old) == 0 {
		return nil, nil
	}
	joining, err := n.cluster.Add()
	if err != nil {
		return nil, err
	}
	n.cluster.SetOutside(joining, true)
	joining.Join(old[0])
	err = n.ask("KV.MEMBER", "ADD", joining.Name, joining.PeerAddress())
	if err == nil {
		err = joining.Start()
	}
	leaving := old[n.Intn(len(old))]
	return &trouble{nodes: []*cluster.Node{joining, leaving}, text: "the first joins, the second leaves", end: func() (bool, error) {
		if err := n.waitVoter(joining, ""); err != nil {
			return false, err
		}
		n.cluster.SetOutside(joining, false)
		return true, n.remove(leaving)
	}}, err
}

func (n *Nemesis) remove(node *cluster.Node) error {
	if err := n.ask("KV.MEMBER", "REMOVE", node.Name); err != nil {
		return err
	}
	n.cluster.SetOutside(node, true)
	code, err := node.WaitEnd(memberLimit)
	if err == nil && code != 0 {
		err = fmt.Errorf("%s was removed and ended with code %d; its log is %s", node.Name, code, node.LogPath())
	}
	return err
}

// replace takes a node's disk; another one with an empty disk gets its name.
func (n *Nemesis) replace() (*trouble, error) {
	nodes := n.running()
	if len(nodes) < 3 {
		return nil, nil
	}
	lost := nodes[0]
	id, _, _ := n.row(lost)
	lost.Kill()
	if err := lost.Wipe(); err != nil {
		return nil, err
	}
	lost.Join(nodes[1])
	return &trouble{nodes: nodes[:1], text: "its disk is lost", end: func() (bool, error) {
		err := n.ask("KV.MEMBER", "REPLACE", lost.Name)
		if err == nil {
			err = lost.Start()
		}
		if err == nil {
			err = n.waitVoter(lost, id)
		}
		if err == nil {
			err = n.waitReplicas(lost)
		}
		return err == nil, err
	}}, nil
}
