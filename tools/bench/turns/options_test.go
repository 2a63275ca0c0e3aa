package main

import (
	"io"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"trivet/bench/internal/rows"
	"trivet/bench/internal/systems"
)

func parse(line string) (options, error) { return parseOptions(strings.Fields(line), io.Discard) }

func TestEachContestantGetsItsKeys(t *testing.T) {
	o, err := parse("-keys 1000,2000000 -value 64 -- trivet:go trivet:http")
	require.NoError(t, err)
	require.Equal(t, []string{"trivet:go, 1 thousand keys", "trivet:http, 2 million keys"}, o.labels())
	for i, keys := range []int{1000, 2_000_000} {
		own, err := parseOptions(append([]string{"-compete", o.contestants[i]}, o.flagsOf(i)...), io.Discard)
		require.NoError(t, err)
		require.Equal(t, []int{keys, 64}, []int{own.plan.Keys, own.plan.ValueBytes})
	}

	o, err = parse("-keys 1000 trivet:go trivet:http")
	require.NoError(t, err)
	require.Equal(t, []string{"trivet:go", "trivet:http"}, o.labels())
	require.Equal(t, []string{"-keys", "1000"}, o.flagsOf(1))
}

func TestTheNameSaysHowManyMembers(t *testing.T) {
	for name, want := range map[string]systems.System{
		"trivet:go:/bin/t":    systems.Trivet{Binary: "/bin/t"},
		"trivet1:http:/bin/t": systems.Trivet{Binary: "/bin/t", Members: 1},
		"trivet2:go:/bin/t":   systems.Trivet{Binary: "/bin/t", Members: 2},
		"trivet3:go:/bin/t":   systems.Trivet{Binary: "/bin/t"},
		"floor1:go":           systems.Floor{Copies: 1},
	} {
		system, _, err := systemOf(name)
		require.NoError(t, err, name)
		require.Equal(t, want, system)
	}
}

func TestWhatIsRefused(t *testing.T) {
	for line, says := range map[string]string{
		"":                                     "name the contestants",
		"redis:go -turns 3":                    "flags before",
		"-turns 0 redis:go":                    "above 0",
		"-keys 1e6 redis:go":                   `"1e6" is no number above 100`,
		"-keys 100,000 redis:go":               `"100" is no number above 100`,
		"-keys 1000,2000 redis:go":             "-keys has 2 numbers",
		"-freeze redis:go trivet:go":           "stand still for 500ms",
		"-rows nothing-64 redis:go":            "-rows",
		"-keys 1000, redis:go redis:go":        `"" is no number`,
		"redis:go redis":                       "SYSTEM:WAY",
		"-rows put-1 -value 2000000 floor2:go": "lower -value",
		"-value 500000 redis:go":               "-keys to 17179 or less",
		"redis:go:/bin/redis":                  "only trivet takes a path",
		"trivet4:go":                           "trivet1, trivet2, floor1",
		"redis:go consul:go":                   `"consul" is none of`,
		"redis:go etcd:nethttp":                "use etcd:http or etcd:go",
		"-rows put-64+clients=2 floor3:go":     "like put-1",
		"-rows put-1,get-1 floor3:go":          "like put-1",
	} {
		_, err := parse(line)
		require.ErrorContains(t, err, says, line)
	}
}

func TestAMissingServerIsNamedWithWhatToDo(t *testing.T) {
	err := takeTurns(t.Context(), "trivet:go:no/server", rows.Plan{}, false)
	require.ErrorContains(t, err, "no/server")
	require.ErrorContains(t, err, "make bench-turns")
}

func TestTheTurnsThatARefusalProposesAreAccepted(t *testing.T) {
	for n := 2; n <= 40; n++ {
		contestants := strings.Repeat(" trivet:go", n)
		_, err := parse("-freeze" + contestants)
		require.Error(t, err)
		proposed := regexp.MustCompile(`-warmup \S+ -measure \S+`).FindString(err.Error())
		_, err = parse("-freeze " + proposed + contestants)
		require.NoError(t, err, proposed)
	}
}

func TestRoundsGoBackwardsUnlessSomeWouldRestTooLong(t *testing.T) {
	for args, want := range map[string]bool{
		"trivet:go trivet:go trivet:go":                          true,
		"trivet:go trivet:go trivet:go trivet:go":                false,
		"-measure 100ms trivet:go trivet:go trivet:go trivet:go": true,
		"-freeze -warmup 20ms -measure 80ms trivet:go trivet:go": false,
	} {
		o, err := parse(args)
		require.NoError(t, err)
		require.Equal(t, want, o.alternates(), args)
	}
}
