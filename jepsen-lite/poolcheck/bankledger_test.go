package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestEachBreachOfTheContractIsReported(t *testing.T) {
	first := &deposit{id: "first", account: "a", status: 200, body: "1"}
	for _, c := range []struct {
		second  deposit
		applied int
		says    string
	}{
		{deposit{status: 200, body: "2"}, 1, ""},
		{deposit{status: 412}, 0, ""},
		{deposit{status: 422, reused: true}, 0, ""},
		{deposit{status: 200, body: "2"}, 0, "must be applied once"},
		{deposit{status: 200, body: "2"}, 2, "must be applied once"},
		{deposit{status: 422}, 1, "must not be applied"},
		{deposit{status: 422}, 0, "must get 422"},
		{deposit{status: 200, body: "2", reused: true}, 1, "must get 422"},
		{deposit{status: 504}, 1, "never got a verdict"},
		{deposit{status: 200, body: "1"}, 1, "its own commit"},
		{deposit{status: 200, body: "3"}, 1, "its own commit"},
	} {
		c.second.id, c.second.account = "second", "a"
		found := violations([]*deposit{first, &c.second}, map[string]int{"first": 1, "second": c.applied}, map[string]int{"a": 1 + c.applied})
		if c.says == "" {
			require.Empty(t, found)
		} else {
			require.Len(t, found, 1, c)
			require.Contains(t, found[0], c.says)
		}
	}
}

func TestALostDepositIsReported(t *testing.T) {
	deposits := []*deposit{{id: "first", account: "a", status: 200, body: `{"items":{"coin":1}}`}}
	found := violations(deposits, map[string]int{"first": 1}, map[string]int{})
	require.Equal(t, []string{"account a got 1 deposits, but its stored balance is 0"}, found)
}
