package main

import (
	"fmt"

	"github.com/anishathalye/porcupine"
)

// operation is a request with its response. ../recorded-client.ts describes the fields.
type operation struct {
	Kind     string
	Argument int64
	Expected uint64 `json:",string"`
	Outcome  string
	Value    int64
	Revision uint64 `json:",string"`
	Node     string
	CallUs   int64
	ReturnUs int64
	// turn numbers the refused creates. See orderRefusals.
	turn int
}

// register is the state of one key.
type register struct {
	// value is 0 if the key is absent.
	value int64
	// revision is the latest one that a client has seen.
	revision uint64
	// unseen is set if a write with an unknown outcome has given the key a greater revision.
	unseen bool
	// ended is set after the last response. The unknown writes that never took effect are placed there.
	ended bool
	// turn is the number of refused creates so far.
	turn int
}

var model = porcupine.Model{
	Init: func() any { return register{} },
	Step: func(state, input, _ any) (bool, any) {
		return state.(register).step(input.(operation))
	},
	DescribeOperation: func(input, _ any) string { return fmt.Sprintf("%+v", input) },
	DescribeState:     func(state any) string { return fmt.Sprintf("%+v", state) },
}

// step reports whether the operation is possible in this state, and returns the next state.
func (r register) step(op operation) (bool, register) {
	switch {
	case r.ended || op.Kind == "end":
		return true, register{ended: true}
	case op.Kind == "get":
		return r.read(op)
	case op.turn > 0:
		r.turn++
		return op.turn == r.turn && !r.admits(op), r
	case op.Outcome == "refused":
		return !r.admits(op), r
	case !r.admits(op):
		return false, r
	}
	value := op.Argument
	if op.Kind == "increment" {
		value += r.value
	}
	if op.Outcome == "unknown" {
		return true, register{value: value, revision: r.revision, unseen: true, turn: r.turn}
	}
	possible := op.Revision > r.revision && (op.Kind != "increment" || op.Value == value)
	return possible, register{value: value, revision: op.Revision, turn: r.turn}
}

func (r register) read(op operation) (bool, register) {
	switch {
	case op.Value != r.value:
		return false, r
	case r.value == 0:
		// An absent key has no revision once its tombstone is collected.
		return true, r
	case r.unseen:
		return op.Revision > r.revision, register{value: r.value, revision: op.Revision, turn: r.turn}
	}
	return op.Revision == r.revision, r
}

// admits reports whether the condition of a write holds. A client expects only a revision that it has seen.
func (r register) admits(op operation) bool {
	switch op.Kind {
	case "create":
		return r.value == 0
	case "swap":
		return r.value != 0 && !r.unseen && r.revision == op.Expected
	}
	return true
}
