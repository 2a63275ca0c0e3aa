package check

import (
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/jepsen-lite/history"
)

func TestDataCheckers(t *testing.T) {
	type calls = []history.Call
	done := func(f string, outcome history.Type, in any) history.Call {
		return history.Call{F: f, Type: outcome, In: in, Returned: 1}
	}
	read := func(out any) history.Call { return history.Call{Type: history.OK, Out: out, Invoked: 2, Returned: 3} }
	account := func(key, email string) history.Call { return read(Accounts{5, map[string]string{key: email}}) }
	buy, sold := Purchase{Order: 1, Quantity: 7}, read(Shelf{Stock: 93, Orders: map[int64]int64{1: 7}})
	enqueue, once := done("enqueue", history.OK, Delivery{Job: 1}), read(Effects{1: 1})
	next := done("enqueue", history.OK, Delivery{Job: 8})
	for name, row := range map[string]struct {
		result *Result
		want   Verdict
	}{
		"agreeing reads":      {Unique(calls{account("a", "x"), account("a", "x")}), Valid},
		"a stale index":       {Unique(calls{account("a", "x"), account("a", "y")}), Violated},
		"no booking":          {Bookings(calls{read(Calendar{})}), Inconclusive},
		"adjacent bookings":   {Bookings(calls{read(true), read(Calendar{map[string]Booking{"a": {1, 2}, "b": {2, 3}}, []string{"b", "a"}})}), Valid},
		"an overlap":          {Bookings(calls{read(Calendar{map[string]Booking{"a": {1, 3}, "b": {2, 3}}, []string{"b", "a"}})}), Violated},
		"a stray reminder":    {Bookings(calls{read(Calendar{nil, []string{"a"}})}), Violated},
		"a duplicate":         {Unique(calls{read(Accounts{5, map[string]string{"a": "x", "b": "x"}})}), Violated},
		"an unknown purchase": {Stock(calls{done("buy", history.Info, buy), sold}), Valid},
		"a failed purchase":   {Stock(calls{done("buy", history.Fail, buy), sold}), Violated},
		"a lost order":        {Stock(calls{done("buy", history.OK, buy), read(Shelf{Stock: InitialStock})}), Violated},
		"oversold":            {Stock(calls{read(Shelf{Stock: -1, Orders: map[int64]int64{1: 101}})}), Violated},
		"a redelivery":        {Queue(calls{enqueue, read(Delivery{1, 1}), read(Delivery{1, 2}), done("ack", history.OK, Delivery{1, 2}), once}), Valid},
		"a stale ack":         {Queue(calls{enqueue, read(Delivery{1, 2}), done("ack", history.OK, Delivery{1, 1}), once}), Violated},
		"two workers":         {Queue(calls{enqueue, read(Delivery{1, 1}), read(Delivery{1, 1}), once}), Violated},
		"a lost job":          {Queue(calls{enqueue, read(Effects{})}), Violated},
		"a repeated effect":   {Queue(calls{enqueue, read(Effects{1: 2})}), Violated},
		"a group in order":    {Groups(calls{enqueue, next, done("ack", history.Info, Delivery{1, 1}), read(Delivery{8, 1})}), Valid},
		"an overtaken job":    {Groups(calls{enqueue, next, read(Delivery{8, 1}), {F: "ack", Type: history.OK, In: Delivery{1, 1}, Invoked: 4}}), Violated},
		"no final read":       {Queue(calls{enqueue}), Inconclusive},
	} {
		require.Equal(t, row.want, row.result.Verdict, name)
	}
}
