package main

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"time"

	"github.com/spf13/cobra"

	"trivet/jepsen-lite/availability"
	"trivet/jepsen-lite/check"
)

func availabilityCommand(verdict *check.Verdict) *cobra.Command {
	var config availability.Config
	var scenarios, haproxy, pool string
	cmd := &cobra.Command{
		Use:   "availability",
		Short: "Measure what a service sees while a fault stays in place; needs root, HAProxy and etcd",
		Args:  cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if config.Scenarios, err = regexp.Compile(scenarios); err != nil {
				return fmt.Errorf("--scenarios: %w", err)
			}
			text, err := os.ReadFile(haproxy)
			if err != nil {
				return err
			}
			config.HAProxyConfig = string(text)
			if config.Dir, err = os.MkdirTemp("", "availability-"); err != nil {
				return err
			}
			if pool != "" {
				if config.Pool, err = openPool(cmd, pool); err != nil {
					fmt.Fprintf(cmd.OutOrStdout(), "This run will not be pooled or published: %v.\n", err)
				}
			}
			available, err := availability.Run(cmd.Context(), config, cmd.OutOrStdout())
			if *verdict = check.Violated; available {
				*verdict = check.Valid
			}
			fmt.Fprintf(cmd.OutOrStdout(), "\nlogs are in %s\n", config.Dir)
			if config.Pool != nil {
				err = errors.Join(err, config.Pool.Publish("docs/availability.md", cmd.OutOrStdout()))
			}
			return err
		},
	}
	f := cmd.Flags()
	f.StringVar(&config.Binary, "binary", "bin/trivet", "path of trivet")
	f.StringVar(&haproxy, "haproxy-config", "deploy/haproxy/trivet.cfg", "HAProxy configuration; its addresses are replaced")
	f.StringVar(&scenarios, "scenarios", "", "regular expression that selects scenarios, such as leader:.*disk (default: all)")
	f.DurationVar(&config.Duration, "duration", 12*time.Second, "how long each fault is measured")
	f.Uint64Var(&config.Seed, "seed", 1, "determines the requests and the follower")
	f.StringVar(&pool, "pool", "", "directory that keeps the results of each commit, from which docs/availability.md is updated")
	return cmd
}

// openPool fails if the run would not measure the current commit by the method that the page describes.
func openPool(cmd *cobra.Command, dir string) (*availability.Pool, error) {
	for _, name := range []string{"binary", "haproxy-config", "duration"} {
		if flag := cmd.Flag(name); flag.Value.String() != flag.DefValue {
			return nil, fmt.Errorf("--%s differs from its default", name)
		}
	}
	return availability.OpenPool(dir)
}

func floodCommand(verdict *check.Verdict) *cobra.Command {
	return &cobra.Command{
		Use:    availability.FloodCommand + " URL",
		Hidden: true,
		Args:   cobra.ExactArgs(1),
		Run: func(cmd *cobra.Command, args []string) {
			availability.Flood(cmd.Context(), args[0])
			*verdict = check.Valid
		},
	}
}
