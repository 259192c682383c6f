package cluster

import "testing"

func TestOnlyDeadNodesMayBeMissingFromAComparison(t *testing.T) {
	for _, test := range []struct {
		result, state string
		dead          []string
		want          bool
	}{
		{"equal", "equal", nil, true},
		{"incomplete", "silent", []string{"node2"}, true},
		{"incomplete", "silent", []string{"node3"}, false},
		{"incomplete", "silent", nil, false},
		{"different", "different", []string{"node2"}, false},
	} {
		reply := []any{"result", test.result, "nodes", []any{[]any{"node1", "equal"}, []any{"node2", test.state}}}
		if areEqual(reply, test.dead) != test.want {
			t.Errorf("%+v", test)
		}
	}
}
