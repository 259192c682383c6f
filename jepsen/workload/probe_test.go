package workload

import "testing"

func TestSlotsAreThoseOfRedisCluster(t *testing.T) {
	for key, slot := range map[string]int{"123456789": 0x31c3, "foo": 12182} {
		if got := slotOf(key); got != slot {
			t.Errorf("%s is in slot %d, not %d", key, slot, got)
		}
	}
}
