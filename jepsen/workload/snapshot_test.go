package workload

import (
	"slices"
	"testing"

	"flashkv/jepsen/check"
)

func TestListsInRows(t *testing.T) {
	steps := []check.Step{{Key: "a"}, {Key: "b"}}
	row := []any{"name", "b", "list", ",1"}
	if values, err := listsInRows([]any{int64(1), "b", row}, steps); err != nil || !slices.Equal(values, []any{nil, ",1"}) {
		t.Errorf("the lists are %v, %v", values, err)
	}
	for _, wrong := range [][]any{row, {"name", "a"}, {"name", "c", "list", ",2"}} {
		if _, err := listsInRows([]any{int64(2), row, wrong}, steps); err == nil {
			t.Errorf("the row %v is accepted", wrong)
		}
	}
}
