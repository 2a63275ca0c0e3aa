package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"trivet/internal/envname"
)

// EnvName returns the environment variable of a flag: TRIVET_INITIAL_CLUSTER for "initial-cluster".
func EnvName(flag string) string {
	return envname.Prefix + strings.ToUpper(strings.ReplaceAll(flag, "-", "_"))
}

// connectionFlags lists flags that select the cluster, credentials, timeout and output format, as well as
// --help and --version. None of them affects what a command writes.
var connectionFlags = []string{"endpoints", "certs", "ca", "client-cert", "client-key", "token", "token-file", "timeout", "json", "help", "version"}

// clientCertFlags are the connectionFlags that name the files of the client certificate.
var clientCertFlags = []string{"client-cert", "client-key"}

// writingCommands are the commands whose flags determine what is written. Except for connectionFlags, they
// print each flag that is taken from the environment, because the variable may have been meant for another
// command.
var writingCommands = []string{"put", "add", "touch", "patch", "enqueue", "nack", "delete", "txn", "create", "save", "restore", "load", "migrate"}

// noEnvAnnotation is the annotation of flags that have no environment variable.
const noEnvAnnotation = "trivet_typed_only"

// fromEnvAnnotation is the annotation of flags that were set from the environment.
const fromEnvAnnotation = "trivet_from_env"

// OnCommandLine reports whether a flag was set on the command line rather than in the environment.
func OnCommandLine(cmd *cobra.Command, flag string) bool {
	f := cmd.Flags().Lookup(flag)
	return f != nil && f.Changed && f.Annotations[fromEnvAnnotation] == nil
}

// NotFromEnv prevents a flag from being set by an environment variable.
func NotFromEnv(cmd *cobra.Command, flag string) {
	_ = cmd.Flags().SetAnnotation(flag, noEnvAnnotation, []string{}) // fails only if there is no such flag
}

// ApplyEnv sets the flags that are not on the command line from their environment variables. An empty variable
// counts as unset, because scripts and unit files often disable a setting by leaving it empty. The error names
// the variable.
func ApplyEnv(cmd *cobra.Command) (err error) {
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if err != nil || f.Changed || !HasEnv(f) {
			return
		}
		name := EnvName(f.Name)
		value := os.Getenv(name)
		if value == "" || value == "\r" { // "\r" comes from a file with CRLF line endings
			return
		}
		if serr := f.Value.Set(value); serr != nil {
			err = fmt.Errorf("environment variable %s: invalid value %q: %w", name, value, serr)
			return
		}
		if strings.HasSuffix(f.Value.String(), "\r") && f.Name != "token" { // the token is trimmed later
			fmt.Fprintf(cmd.ErrOrStderr(), "trivet: the environment variable %s ends with a carriage return: save the file that sets it with Unix line endings\n", name)
		}
		if f.Annotations == nil {
			f.Annotations = map[string][]string{}
		}
		f.Annotations[fromEnvAnnotation] = []string{}
		// Treat the flag as set, so that the variable satisfies a required flag.
		f.Changed = true
		if slices.Contains(writingCommands, cmd.Name()) && !slices.Contains(connectionFlags, f.Name) {
			if cmd.Name() == "delete" && f.Name == "prefix" { // the other flags can only restrict what is deleted
				err = fmt.Errorf("refusing to delete a prefix set by the environment variable %s: pass --%s %s on the command line", name, f.Name, value)
				return
			}
			fmt.Fprintf(cmd.ErrOrStderr(), "trivet: using --%s %s from the environment variable %s\n", f.Name, value, name)
		}
	})
	return err
}

// ChildEnv returns the environment for a child process: this process's environment without the variables that
// set Trivet's flags. The variables of connectionFlags are kept, those of clientCertFlags only if both name
// regular files.
func ChildEnv(cmd *cobra.Command) []string {
	dropped := FlagVariables(cmd.Root())
	for _, flag := range connectionFlags {
		dropped[EnvName(flag)] = slices.Contains(clientCertFlags, flag)
	}
	env := slices.DeleteFunc(os.Environ(), func(v string) bool {
		name, _, _ := strings.Cut(v, "=")
		return dropped[name]
	})
	return append(env, clientCertEnv()...)
}

// clientCertEnv returns the variables of clientCertFlags with absolute paths, or nil unless both name regular files.
// A child that gets an unusable certificate fails, even if the members require none.
func clientCertEnv() (env []string) {
	for _, flag := range clientCertFlags {
		path := os.Getenv(EnvName(flag))
		if dir, err := os.Getwd(); err == nil && !filepath.IsAbs(path) {
			path = dir + string(filepath.Separator) + path // Join would remove "..", which is wrong after a symbolic link
		}
		if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
			return nil
		}
		env = append(env, EnvName(flag)+"="+path)
	}
	return env
}

// FlagVariables returns the variables of all flags of a command and its subcommands.
func FlagVariables(cmd *cobra.Command) map[string]bool {
	known := map[string]bool{}
	var add func(*cobra.Command)
	add = func(cmd *cobra.Command) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) { known[EnvName(f.Name)] = true })
		for _, sub := range cmd.Commands() {
			add(sub)
		}
	}
	add(cmd)
	return known
}

// CheckVariableNames returns an error if env has an unknown variable whose name nearly matches that of one that
// the command would use, for example because of a typo, lowercase letters or a byte order mark. Without the
// setting, the command could use another cluster, or write an unencrypted backup.
//
// A program may keep its connection settings in variables of its own. A client command therefore checks only those
// that name the cluster, and only if it falls back to the default endpoints.
func CheckVariableNames(cmd *cobra.Command, env []string, defaultEndpoints bool) error {
	isClient := cmd.Flags().Lookup("endpoints") != nil
	var wanted []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		namesCluster := defaultEndpoints && (f.Name == "endpoints" || f.Name == "certs")
		if HasEnv(f) && !f.Changed && (!isClient || namesCluster || !slices.Contains(connectionFlags, f.Name)) {
			wanted = append(wanted, EnvName(f.Name))
		}
	})
	return envname.Check(env, FlagVariables(cmd.Root()), wanted...)
}

// HasEnv reports whether an environment variable can set the flag.
func HasEnv(f *pflag.Flag) bool {
	return f.Name != "help" && f.Name != "version" && f.Annotations[noEnvAnnotation] == nil
}
