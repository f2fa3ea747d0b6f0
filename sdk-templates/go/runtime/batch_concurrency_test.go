package qwerq

import "testing"

func TestOnlyOldBrokersGetTheConcurrencyInBatches(t *testing.T) {
	consume := &wireConsume{Concurrency: 2, BatchSize: 100}
	for version, want := range map[string]uint32{"0.1.4": 2, "0.1.5": 2, "0.1.6": 200, "0.1.10": 200, "1.0.0": 200} {
		if got := batchConcurrency(consume, version); got != want {
			t.Errorf("broker %s gets %d, want %d", version, got, want)
		}
	}
}
