package backupcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"trivet/cmd/trivet/internal/backup"
	"trivet/cmd/trivet/internal/backup/target"
	"trivet/cmd/trivet/internal/cli"
)

// targetFlags locate a backup and configure access to it.
type targetFlags struct {
	s3               target.Options
	cluster, archive string
	// recipients are age public keys for encryption, and identity is the file with the keys for decryption.
	recipients []string
	identity   string
}

func (f *targetFlags) addS3(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.s3.Endpoint, "s3-endpoint", "", "URL of an S3-compatible service (default: AWS_ENDPOINT_URL, that of the profile that has the credentials, or AWS)")
	flags.StringVar(&f.s3.Region, "s3-region", "", "region of the bucket (default: AWS_REGION, or the profile's)")
	flags.BoolVar(&f.s3.PathStyle, "s3-path-style", false, "use path-style S3 URLs")
	cli.NeedValues(cmd, "s3-endpoint")
	f.s3.Warn = func(text string) { cmd.PrintErrln("trivet: warning:", text) }
}

// addWriting adds the flags of commands that write backups.
func (f *targetFlags) addWriting(cmd *cobra.Command) {
	f.addS3(cmd)
	cmd.Flags().StringSliceVar(&f.recipients, "age-recipient", nil, "encrypt to this age public key (age1…)")
	cli.NeedValues(cmd, "age-recipient")
}

// addReading adds the flags of commands that read backups.
func (f *targetFlags) addReading(cmd *cobra.Command) {
	f.addS3(cmd)
	f.addIdentity(cmd)
	cmd.Flags().StringVar(&f.cluster, "cluster", "", "history to use if there are several: a name from backup list, or a unique prefix")
	cmd.Flags().StringVar(&f.archive, "archive", "", "use only this archive, even if the backup continues in another; overrides --cluster")
	cli.NeedValues(cmd, "archive")
}

func (f *targetFlags) addIdentity(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.identity, "age-identity", "", "age identity file for decrypting the backup")
	_ = cmd.MarkFlagFilename("age-identity")
	cli.NeedValues(cmd, "age-identity")
}

func (f *targetFlags) keys() (keys backup.Keys, err error) {
	if keys.Recipients, err = backup.ParseRecipients(f.recipients); err != nil {
		return keys, cli.Failf(cli.ExitUsage, "--age-recipient: %w", err)
	}
	if f.identity != "" {
		if keys.Identities, err = backup.ReadIdentities(f.identity); err != nil {
			return keys, cli.Failf(cli.ExitUsage, "--age-identity: %w", err)
		}
	}
	return keys, nil
}

// open returns the target called name and the encryption keys. flag names the command-line flag that supplied
// name, for use in errors.
func (f *targetFlags) open(flag, name string) (target.Target, backup.Keys, error) {
	keys, err := f.keys()
	if err != nil {
		return nil, keys, err
	}
	t, err := target.Open(name, f.s3)
	if err != nil {
		return nil, keys, cli.Failf(cli.ExitUsage, "--%s: %w", flag, err)
	}
	return t, keys, nil
}

// histories returns the histories that the flags select, of which there is at least one, and all archives.
func (f *targetFlags) histories(ctx context.Context, stderr io.Writer, from string) ([]backup.Series, []*backup.Archive, error) {
	t, keys, err := f.open("from", from)
	if err != nil {
		return nil, nil, err
	}
	all, err := backup.Archives(ctx, t, keys)
	if errors.Is(err, syscall.ENOTDIR) {
		return nil, nil, fmt.Errorf("%w: --from takes a backup's directory or bucket; for a snapshot file, use trivet snapshot restore", err)
	} else if err != nil {
		return nil, nil, err
	}
	var found []backup.Series
	name := strings.TrimSuffix(f.archive, "/")
	if name == "" {
		name = strings.TrimSuffix(f.cluster, "/")
		if found, err = backup.Select(ctx, all, name); err != nil {
			return nil, nil, err
		}
	} else if i := slices.IndexFunc(all, func(a *backup.Archive) bool { return a.Name == name }); i >= 0 {
		found = []backup.Series{{all[i]}}
	}
	if len(found) == 0 {
		return nil, nil, fmt.Errorf("%s has no backup of %s: trivet backup list shows its archives", t, name)
	}
	if newer := found[0].Newer(all); len(found) == 1 && newer != nil {
		fmt.Fprintf(stderr, "trivet: warning: this cluster has a newer archive, %s\n", newer.Name)
	}
	return found, all, nil
}
