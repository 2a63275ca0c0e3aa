package main

import (
	"bytes"

	"trivet/store"
	"trivet/trivetpb"
)

// useStore has the state machine alone do a few commands: the state that comes of them, by its
// hash, is the same in every version.
func useStore() {
	s := store.New()
	put := func(key, value string) *trivetpb.Command {
		return &trivetpb.Command{Command: &trivetpb.Command_Op{Op: &trivetpb.Op{Op: &trivetpb.Op_Put{
			Put: &trivetpb.PutOp{Key: []byte(key), Value: []byte(value)}}}}}
	}
	results := must(s.Apply(1, &trivetpb.Entry{ClockMs: 1000, Commands: []*trivetpb.Command{put("a", "1"), put("b", "2"), put("", "3")}}))
	for _, r := range results {
		say("applied", r.GetRevision(), r.GetProblem().GetCode())
	}
	stats := s.Stats()
	say("state", stats.Index, stats.Revision, stats.Keys, stats.Bytes, stats.ClockMS, stats.Hash)

	view := must(s.View(0))
	defer view.Close()
	for item := range view.Range(nil, store.RangeOptions{Reverse: true}) {
		say("in the view", item.Key, item.Value, item.ModRevision)
	}
	var file bytes.Buffer
	check(view.WriteSnapshot(&file))
	info := must(store.VerifySnapshot(bytes.NewReader(file.Bytes())))
	say("snapshot", info.Keys, info.Versions, info.Header.GetStateHash())
	other := store.New()
	check(other.Restore(&file))
	say("restored alike", other.Stats() == stats)
}
