package main

import (
	"testing"

	"github.com/anishathalye/porcupine"
)

func TestSequentialHistories(t *testing.T) {
	write := func(kind string, argument int64, revision uint64) operation {
		return operation{Kind: kind, Argument: argument, Outcome: "ok", Revision: revision}
	}
	get := func(value int64, revision uint64) operation {
		return operation{Kind: "get", Outcome: "ok", Value: value, Revision: revision}
	}
	swap := func(expected uint64, outcome string) operation {
		return operation{Kind: "swap", Argument: 9, Expected: expected, Outcome: outcome, Revision: 9}
	}
	unknown := operation{Kind: "increment", Argument: 1, Outcome: "unknown"}
	// Each history follows a put of 5 with revision 2.
	cases := []struct {
		name  string
		legal bool
		rest  []operation
	}{
		{"an unknown write that never happens", true, []operation{unknown, get(5, 2)}},
		{"an unknown write that happens late", true, []operation{unknown, get(5, 2), get(6, 3), swap(3, "ok")}},
		{"an unknown write whose condition fails", true, []operation{swap(1, "unknown"), get(5, 2)}},
		{"an unknown write that happens twice", false, []operation{unknown, get(7, 4)}},
		{"an unknown write that is undone", false, []operation{unknown, get(6, 3), get(5, 2)}},
		{"a lost write", false, []operation{get(0, 0)}},
		{"a second winner", false, []operation{write("create", 6, 3)}},
		{"a race without a winner", false, []operation{write("delete", 0, 3), {Kind: "create", Outcome: "refused"}}},
		{"a swap of an old revision", false, []operation{swap(1, "ok")}},
		{"a refusal without a reason", false, []operation{swap(2, "refused")}},
		{"a revision that changes by itself", false, []operation{get(5, 3)}},
		{"a revision that repeats after a delete", false, []operation{write("delete", 0, 3), write("create", 6, 3)}},
	}
	for _, c := range cases {
		operations := append([]operation{write("put", 5, 2)}, c.rest...)
		for i := range operations {
			operations[i].CallUs, operations[i].ReturnUs = int64(2*i), int64(2*i+1)
		}
		if porcupine.CheckOperations(model, historyOf(operations)) != c.legal {
			t.Errorf("%s: expected legal to be %v", c.name, c.legal)
		}
	}
}
