package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestVerifyDetectsEachViolation(t *testing.T) {
	for want, damage := range map[string]func(*state, *observations){
		"":                 func(*state, *observations) {},
		"did not contend":  func(_ *state, o *observations) { o.soldOut = 0 },
		"was refused":      func(s *state, _ *observations) { s.orders[0].ID = "b" },
		"stored twice":     func(s *state, _ *observations) { s.orders = append(s.orders, s.orders[0]) },
		"orders are lost":  func(_ *state, o *observations) { o.orders["b"] = true },
		"2 completed jobs": func(s *state, _ *observations) { s.orders[0].Mails = 2 },
		"is new":           func(s *state, _ *observations) { s.orders[0].Status = "new" },
		"oversold by 1":    func(s *state, _ *observations) { s.orders[0].Quantity, s.stock["mug"] = 6, -1 },
		"orders leave 3":   func(s *state, _ *observations) { s.stock["mug"] = 1 },
		"confirmed before": func(s *state, _ *observations) {
			s.orders = []order{{placed: 1, confirmed: 4}, {placed: 2, confirmed: 3}}
		},
		"jobs are left": func(s *state, _ *observations) { s.jobs = 1 },
		"several users": func(s *state, _ *observations) { s.emails["2"] = "ann@example.com" },
		"com is lost":   func(s *state, _ *observations) { delete(s.emails, "1") },
	} {
		after := state{
			stock:  map[string]int{"mug": 3},
			emails: map[string]string{"1": "ann@example.com"},
			orders: []order{{ID: "a", Item: "mug", Status: "confirmed", Quantity: 2, Mails: 1}},
		}
		seen := observations{signUps: map[string]string{"1": "ann@example.com"}, orders: map[string]bool{"a": true}, taken: 1, soldOut: 1}
		damage(&after, &seen)
		if err := verify(state{stock: map[string]int{"mug": 5}}, after, seen); want == "" {
			require.NoError(t, err)
		} else {
			require.ErrorContains(t, err, want)
		}
	}
}
