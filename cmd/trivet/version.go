package main

import (
	"fmt"
	"regexp"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"trivet/cmd/trivet/internal/cli"
)

// number is the release that this source is, or will become. docs/upgrade.md lists all of them.
const number = "0.5"

// release overrides the version, if it is set by -ldflags "-X main.release=v1.2.3".
var release string

// version returns the version of the program.
func version() string {
	if release != "" {
		return release
	}
	var module debug.Module
	if info, ok := debug.ReadBuildInfo(); ok {
		if module = info.Main; module.Replace != nil { // built within another module, by the URL of a repository
			module = *module.Replace
		}
	}
	return versionOf(module.Version)
}

// untagged matches the time and commit in the pseudo-version that Go gives a commit without a tag.
var untagged = regexp.MustCompile(`[-.](\d{14})-([0-9a-f]{12})(\+dirty)?$`)

// versionOf returns the tag in a module version, or else the release number. The commit's time follows
// the number, so that package managers can order the builds of one release.
func versionOf(module string) string {
	v := "v" + number + ".0"
	if m := untagged.FindStringSubmatch(module); m != nil {
		return v + "+" + m[1] + "." + m[2] + strings.Replace(m[3], "+", ".", 1)
	}
	if strings.HasPrefix(module, "v") {
		return module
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
