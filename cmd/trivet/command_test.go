package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"trivet/cmd/internal/repeatedflag"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
)

// Every command has a summary, a description and an example that fit a terminal, and every flag has a usage
// text.
func TestHelpIsCompleteAndFitsATerminal(t *testing.T) {
	var visit func(cmd *cobra.Command)
	visit = func(cmd *cobra.Command) {
		if cmd.HasParent() {
			require.NotEmpty(t, cmd.Short, cmd.CommandPath())
			require.NotEmpty(t, cmd.Long, cmd.CommandPath())
			require.NotEmpty(t, cmd.Example, cmd.CommandPath())
			require.False(t, strings.HasSuffix(cmd.Short, "."), cmd.CommandPath())
		}
		for line := range strings.Lines(cmd.Long + "\n" + cmd.Example) {
			require.LessOrEqual(t, len([]rune(strings.TrimRight(line, "\n"))), 82, line)
		}
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			require.NotEmpty(t, f.Usage, "%s --%s", cmd.CommandPath(), f.Name)
		})
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit(newRoot())
}

func TestAddAcceptsANegativeNumberAsItsArgument(t *testing.T) {
	for line, want := range map[string]string{
		"add k -5":            "add k -- -5",
		"add k -5 --json":     "add k --json -- -5",
		"add --json k -5":     "add --json k -- -5",
		"add k 5":             "add k 5",
		"add -- k -5":         "add -- k -5",
		"put k -5":            "put k -5",
		"add k --timeout 1s":  "add k --timeout 1s",
		"get --endpoints x k": "get --endpoints x k",
	} {
		got := negativeDelta(newRoot(), strings.Fields(line))
		require.Equal(t, want, strings.Join(got, " "))
	}
}

// A failure to print is reported, and does not make an applied write look unapplied.
func TestOutputErrorsAreReported(t *testing.T) {
	var stderr bytes.Buffer
	status := run(context.Background(), []string{"version"}, nil, failingWriter{}, &stderr)
	require.Equal(t, cli.ExitUnserved, status)
	require.Equal(t, "trivet: no room\n", stderr.String())
	status, line := connect.Explain(&cobra.Command{}, cli.WithStatus(cli.ExitUnserved, cli.AfterWrite(errors.New("no room"))))
	require.Equal(t, cli.ExitUnknown, status)
	require.Contains(t, line, "applied, but")
}

type failingWriter struct{}

func (failingWriter) Write([]byte) (int, error) { return 0, errors.New("no room") }

// The carriage return is not stripped, because a directory with that name may already hold a member's data.
func TestCarriageReturnInAnEnvironmentVariableIsKeptWithAWarning(t *testing.T) {
	t.Setenv("TRIVET_DATA", "d\r")
	cmd, _, err := newRoot().Find([]string{"serve"})
	require.NoError(t, err)
	var said strings.Builder
	cmd.SetErr(&said)
	require.NoError(t, cli.ApplyEnv(cmd))
	require.Equal(t, "d\r", cmd.Flags().Lookup("data").Value.String())
	require.Contains(t, said.String(), "TRIVET_DATA ends with a carriage return")
}

// Informal values are normalized, both on the command line and in the environment. Strings are unchanged.
func TestFlagValuesAreNormalized(t *testing.T) {
	t.Setenv("TRIVET_HISTORY", "2 min")
	t.Setenv("TRIVET_QUOTA", "1 g")
	cmd, args, err := newRoot().Find([]string{"serve", "--role", "Replica", "--log-level= DEBUG ", "--max-lock-waits", " 7", "--insecure", "--id", " n1 "})
	require.NoError(t, err)
	require.NoError(t, cmd.ParseFlags(args))
	require.NoError(t, cli.ApplyEnv(cmd))
	for name, want := range map[string]string{
		"role": "replica", "log-level": "debug", "max-lock-waits": "7", "insecure": "true", "history": "2m0s", "quota": "1GiB", "id": " n1 ",
	} {
		require.Equal(t, want, cmd.Flags().Lookup(name).Value.String(), name)
	}
}

func TestIntegerFlagsWithLeadingZerosAreParsedAsDecimal(t *testing.T) {
	for text, want := range map[string]string{"050": "50", "0_50": "50", " 008 ": "8", "0": "0", "000": "0", "100": "100", "0x10": "16", "18446744073709551615": "18446744073709551615"} {
		cmd, args, err := newRoot().Find([]string{"get", "--revision", text})
		require.NoError(t, err)
		require.NoError(t, cmd.ParseFlags(args))
		require.Equal(t, want, cmd.Flags().Lookup("revision").Value.String(), text)
	}
}

func eachCommand(cmd *cobra.Command, visit func(*cobra.Command)) {
	visit(cmd)
	for _, sub := range cmd.Commands() {
		eachCommand(sub, visit)
	}
}

func TestOnlyListsAndSwitchesCanBeRepeated(t *testing.T) {
	refused := 0
	eachCommand(newRoot(), func(listed *cobra.Command) {
		listed.Flags().VisitAll(func(f *pflag.Flag) {
			cmd, _, err := newRoot().Find(strings.Fields(listed.CommandPath())[1:])
			require.NoError(t, err)
			value := "--" + f.Name + "=" + cmp.Or(f.DefValue, map[string]string{"duration": "1s", "size": "1MiB", "mix": "get"}[f.Value.Type()], "1")
			if cmd.ParseFlags([]string{value}) != nil {
				return // a choice without a default
			}
			require.NoError(t, repeatedflag.Check(cmd))
			require.NoError(t, cmd.ParseFlags([]string{value}))
			if slices.Contains([]string{"bool", "stringSlice", "stringArray"}, f.Value.Type()) {
				require.NoError(t, repeatedflag.Check(cmd))
			} else {
				require.ErrorContains(t, repeatedflag.Check(cmd), "takes one value", "%s %s", cmd.CommandPath(), value)
				refused++
			}
		})
	})
	require.Greater(t, refused, 500)
	var said bytes.Buffer
	require.Equal(t, cli.ExitUsage, run(t.Context(), strings.Fields("list --prefix a --prefix b --endpoints 127.0.0.1:1"), nil, &said, &said))
	require.Contains(t, said.String(), "--prefix takes one value")
	require.Zero(t, run(t.Context(), []string{"__complete", "list", "--limit", "1", "--"}, nil, &said, &said))
	require.Contains(t, said.String(), "--keys-only")
}

func TestUnrelatedVariablesStopNoCommand(t *testing.T) {
	env := strings.Fields(`PORT=1 TRIVET=1 TRIVET_URL=1 TRIVET_HOST=1 TRIVET_USER=1 TRIVET_PASSWORD=1 TRIVET_VERSION=1 TRIVET_IMAGE=1 TRIVET_BURST=1
		TRIVET_EVENT=1 TRIVET_KEY=1 TRIVET_KEY64=1 TRIVET_VALUE=1 TRIVET_MOD_REVISION=1 TRIVET_LOCK_NAME=1 TRIVET_LOCK_TOKEN=1 TRIVET_POOL_INSTANCE=1`)
	for _, service := range []string{"TRIVET", "TRIVET_BACKUP", "TRIVET_MEMBERS", "TRIVET_SHOP"} { // Kubernetes sets these in every pod
		for suffix := range strings.FieldsSeq("PORT SERVICE_HOST SERVICE_PORT SERVICE_PORT_API PORT_7071_TCP PORT_7071_TCP_ADDR PORT_7071_TCP_PORT PORT_7071_TCP_PROTO") {
			env = append(env, service+"_"+suffix+"=1")
		}
	}
	eachCommand(newRoot(), func(cmd *cobra.Command) {
		require.NoError(t, cli.CheckVariableNames(cmd, env, true), cmd.CommandPath())
		if cmd.Flags().Lookup("age-recipient") == nil {
			require.NoError(t, cli.CheckVariableNames(cmd, []string{"TRIVET_AGE_RECIPIENTS=1"}, true), cmd.CommandPath())
		} else {
			require.ErrorContains(t, cli.CheckVariableNames(cmd, []string{"TRIVET_AGE_RECIPIENTS=1"}, true), "did you mean")
		}
	})
}

func TestServeRefusesAnAuditPrefixThatWouldRecordNothing(t *testing.T) {
	for _, flags := range []string{"--audit-prefix carts/*", "--audit-prefix carts/ --log-level warn"} {
		var said bytes.Buffer
		args := append([]string{"serve", "--id", "n1", "--data", t.TempDir()}, strings.Fields(flags)...)
		require.Equal(t, cli.ExitUsage, run(t.Context(), args, nil, &said, &said))
		require.Contains(t, said.String(), "--audit-prefix")
	}
}
