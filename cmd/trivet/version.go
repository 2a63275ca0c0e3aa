package main

import (
	"fmt"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"trivet/cmd/trivet/internal/cli"
)

// release is the version of a release build, set by -ldflags "-X main.release=v1.2.3".
var release string

// version returns the version of the program: that of the release, or of the module, or the commit
// that it was built from.
func version() string {
	if release != "" {
		return release
	}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return "devel"
	}
	module := &info.Main
	if module.Replace != nil { // built within another module, by the URL of a repository
		module = module.Replace
	}
	if v := module.Version; v != "" && v != "(devel)" {
		return v
	}
	settings := map[string]string{}
	for _, s := range info.Settings {
		settings[s.Key] = s.Value
	}
	v := "devel"
	if commit := settings["vcs.revision"]; len(commit) >= 12 {
		v += "-" + commit[:12]
	}
	if settings["vcs.modified"] == "true" {
		v += "-modified"
	}
	return v
}

func newVersion() *cobra.Command {
	return &cobra.Command{
		Use:     "version",
		Short:   "Print the version of this binary",
		Long:    "Print the version of this binary, and the Go release and platform of its build.",
		Example: "  trivet version",
		Args:    cli.Takes(0, 0),
		RunE: cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, _ []string) error {
			_, err := fmt.Fprintf(cmd.OutOrStdout(), "trivet %s %s %s/%s\n", version(), runtime.Version(), runtime.GOOS, runtime.GOARCH)
			return err
		}),
	}
}
