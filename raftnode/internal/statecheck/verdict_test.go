package statecheck

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestVerdictIdentifiesTheDivergedMember(t *testing.T) {
	const mine, other, third = 1, 2, 3
	for name, row := range map[string]struct {
		count hashCount
		late  bool
		want  verdict
	}{
		"the odd one of three":            {hashCount{voters: 3, responses: 3, members: map[uint64]int{mine: 1, other: 2}, leader: other, known: true}, false, isWrong},
		"the leader, the odd one":         {hashCount{voters: 3, responses: 3, members: map[uint64]int{mine: 1, other: 2}, leads: true, leader: mine, known: true}, false, isWrong},
		"with the majority":               {hashCount{voters: 3, responses: 2, members: map[uint64]int{mine: 2}}, false, isRight},
		"against a majority in part":      {hashCount{voters: 5, responses: 4, members: map[uint64]int{mine: 1, other: 3}}, false, isWrong},
		"one does not answer yet":         {hashCount{voters: 3, responses: 2, members: map[uint64]int{mine: 1, other: 1}, leader: other, known: true}, false, isOpen},
		"one never answers":               {hashCount{voters: 3, responses: 2, members: map[uint64]int{mine: 1, other: 1}, leader: other, known: true}, true, isWrong},
		"one never answers a leader":      {hashCount{voters: 3, responses: 2, members: map[uint64]int{mine: 1, other: 1}, leads: true}, true, isRight},
		"a tie of two":                    {hashCount{voters: 2, responses: 2, members: map[uint64]int{mine: 1, other: 1}, leader: other, known: true}, false, isWrong},
		"a tie of two, the leader":        {hashCount{voters: 2, responses: 2, members: map[uint64]int{mine: 1, other: 1}, leads: true, leader: mine, known: true}, false, isRight},
		"three ways":                      {hashCount{voters: 3, responses: 3, members: map[uint64]int{mine: 1, other: 1, third: 1}, leader: other, known: true}, false, isWrong},
		"two and two, with the leader":    {hashCount{voters: 4, responses: 4, members: map[uint64]int{mine: 2, other: 2}, leader: mine, known: true}, false, isRight},
		"two and two, not with it":        {hashCount{voters: 4, responses: 4, members: map[uint64]int{mine: 2, other: 2}, leader: other, known: true}, false, isWrong},
		"nobody answers":                  {hashCount{voters: 3, responses: 1, members: map[uint64]int{mine: 1}}, false, isOpen},
		"nobody ever answers":             {hashCount{voters: 3, responses: 1, members: map[uint64]int{mine: 1}}, true, isRight},
		"a replica against all":           {hashCount{voters: 3, responses: 3, members: map[uint64]int{other: 3}, leader: other, known: true}, false, isWrong},
		"half of four is no majority":     {hashCount{voters: 4, responses: 3, members: map[uint64]int{mine: 1, other: 2}, leader: other, known: true}, false, isOpen},
		"half of four, and nobody leads":  {hashCount{voters: 4, responses: 4, members: map[uint64]int{mine: 2, other: 2}}, false, isOpen},
		"the leader is with the minority": {hashCount{voters: 3, responses: 3, members: map[uint64]int{mine: 2, other: 1}, leader: other, known: true}, false, isRight},
	} {
		t.Run(name, func(t *testing.T) {
			got, why := row.count.verdict(mine, row.late)
			require.Equal(t, row.want, got, why)
		})
	}
}
