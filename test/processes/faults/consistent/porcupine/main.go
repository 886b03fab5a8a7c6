// Checks the histories of consistent keys for linearizability.
//
// The argument is a JSON file that maps each key to its operations. The output is a JSON object that maps each key to
// "Ok", "Illegal", or "Unknown" if the search took too long. A key that fails gets a diagram next to the file.
package main

import (
	"encoding/json"
	"log"
	"os"
	"path/filepath"
	"sort"
	"time"

	"github.com/anishathalye/porcupine"
)

const searchTimeout = 30 * time.Second

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: porcupine HISTORIES.json")
	}
	text, err := os.ReadFile(os.Args[1])
	exitOn(err)
	var histories map[string][]operation
	exitOn(json.Unmarshal(text, &histories))
	verdicts := map[string]porcupine.CheckResult{}
	for key, operations := range histories {
		verdict, info := porcupine.CheckOperationsVerbose(model, historyOf(operations), searchTimeout)
		verdicts[key] = verdict
		if verdict != porcupine.Ok {
			exitOn(porcupine.VisualizePath(model, info, filepath.Join(filepath.Dir(os.Args[1]), key+".html")))
		}
	}
	exitOn(json.NewEncoder(os.Stdout).Encode(verdicts))
}

// historyOf adds the end of the history, and keeps each write with an unknown outcome open beyond it.
func historyOf(operations []operation) []porcupine.Operation {
	orderRefusals(operations)
	sort.Slice(operations, func(a, b int) bool { return operations[a].CallUs < operations[b].CallUs })
	var endUs int64
	for _, op := range operations {
		if op.ReturnUs >= endUs {
			endUs = op.ReturnUs + 1
		}
	}
	var history []porcupine.Operation
	// The diagram needs a row for each concurrent operation.
	busyUntilUs := map[int]int64{}
	for _, op := range append(operations, operation{Kind: "end", CallUs: endUs, ReturnUs: endUs}) {
		if op.Outcome == "unknown" {
			op.ReturnUs = endUs + 1
		}
		row := 0
		for busyUntilUs[row] > op.CallUs {
			row++
		}
		busyUntilUs[row] = op.ReturnUs
		history = append(history, porcupine.Operation{ClientId: row, Input: op, Call: op.CallUs, Return: op.ReturnUs})
	}
	return history
}

// orderRefusals spares the search every subset of the losers of a race. Refused creates are alike and change nothing,
// so if any order of them is legal, the order of their responses is legal too.
func orderRefusals(operations []operation) {
	sort.Slice(operations, func(a, b int) bool { return operations[a].ReturnUs < operations[b].ReturnUs })
	turn := 0
	for i, op := range operations {
		if op.Kind == "create" && op.Outcome == "refused" {
			turn++
			operations[i].turn = turn
		}
	}
}

func exitOn(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
