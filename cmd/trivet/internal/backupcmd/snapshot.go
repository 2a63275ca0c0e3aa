package backupcmd

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"syscall"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/atomicfile"
	"trivet/store"
)

// NewSnapshot returns the snapshot command.
func NewSnapshot() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "snapshot COMMAND",
		Short: "Save, restore and inspect snapshots",
		Long: `A snapshot is a file with a cluster's entire state: keys and their retained
history, leases, and the results recorded for idempotency keys.`,
		Example: `  trivet snapshot save backup.snapshot
  trivet snapshot inspect backup.snapshot`,
		Args: cli.Takes(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.Failf(cli.ExitUsage, "missing subcommand: %s save, restore or inspect", cmd.CommandPath())
		},
	}
	cmd.AddCommand(newSnapshotSave(), newSnapshotRestore(), newSnapshotInspect())
	return cmd
}

func newSnapshotSave() *cobra.Command {
	var force bool
	cmd := &cobra.Command{
		Use:   "save FILE",
		Short: "Save a snapshot of the cluster",
		Long: `Save the cluster's current state to FILE, or to standard output if FILE is -.
The snapshot is verified before it atomically replaces FILE. Overwriting a file
that is not a snapshot requires --force.`,
		Example: `  trivet snapshot save backup.snapshot`,
		Args:    cli.TakesNames(1, 1),
	}
	cmd.Flags().BoolVar(&force, "force", false, "replace a file that is not a snapshot")
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		if args[0] != "-" && !force {
			if err := mayReplace(args[0]); err != nil {
				return err
			}
		}
		c, ctx, end, err := f.Open(cmd, true)
		if err != nil {
			return err
		}
		defer end()
		p := cli.NewProgress(cmd.ErrOrStderr(), "saved")
		if args[0] == "-" {
			defer p.End()
			return c.SnapshotSave(ctx, cmd.OutOrStdout(), p.Update)
		}
		info, err := saveTo(args[0], func(w io.Writer) error { return c.SnapshotSave(ctx, w, p.Update) })
		p.End()
		if errors.Is(err, client.ErrUnavailable) {
			return fmt.Errorf("%w; %s was not changed", err, args[0])
		}
		if err != nil {
			return err
		}
		return printSnapshot(cmd.OutOrStdout(), f.JSON, args[0], info)
	})
	return cmd
}

// mayReplace returns an error if the file exists and must not be overwritten with a snapshot.
func mayReplace(path string) error { return mayReplaceKind(path, "a snapshot", store.BeginsSnapshot) }

// mayReplaceKind returns an error unless path is missing, an empty file, or a regular file whose content isKind
// accepts. kind describes such a file in the error message.
func mayReplaceKind(path, kind string, isKind func(io.Reader) bool) error {
	switch info, err := os.Stat(path); {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return &cli.ExitError{Status: cli.ExitUsage, Err: err}
	case !info.Mode().IsRegular():
		return cli.Failf(cli.ExitUsage, "%s is not a regular file: use - for standard output", path)
	case info.Size() == 0:
		return nil
	}
	file, err := os.Open(path)
	if err != nil {
		return &cli.ExitError{Status: cli.ExitUsage, Err: err}
	}
	defer file.Close()
	if !isKind(file) {
		return cli.Failf(cli.ExitUsage, "%s exists and is not %s: choose another name, or use --force to overwrite it", path, kind)
	}
	return nil
}

// saveTo atomically replaces path with the snapshot that write produces, after verifying it.
func saveTo(path string, write func(io.Writer) error) (info *store.SnapshotInfo, err error) {
	err = atomicfile.WriteFunc(path, atomicfile.Options{}, func(file *os.File) error {
		if err := write(file); err != nil {
			return err
		}
		if _, err := file.Seek(0, io.SeekStart); err != nil {
			return err
		}
		if info, err = store.VerifySnapshot(bufio.NewReaderSize(file, 1<<20)); err != nil {
			return fmt.Errorf("the received snapshot is incomplete or corrupt: %w", err)
		}
		return nil
	})
	return info, err
}

func newSnapshotRestore() *cobra.Command {
	var f replaceFlags
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Replace the cluster's state with a snapshot",
		Long: `Verify FILE, then atomically replace the cluster's entire state with it. Current
data is lost, locks and sessions end, and watches must resynchronize. The command
first prints the cluster's ID, endpoints and number of keys, also with --yes.

The cluster keeps its API tokens. After the loss of a secured cluster, --tokens
adds those in FILE, and lists them: any that were revoked after FILE was saved
become valid again.`,
		Example: `  trivet snapshot restore backup.snapshot --yes`,
		Args:    cli.TakesNames(1, 1),
	}
	f.add(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		file, err := os.Open(args[0])
		if err != nil {
			return cli.WithStatus(cli.ExitUsage, err)
		}
		defer file.Close()
		stat, err := file.Stat()
		if err != nil {
			return cli.WithStatus(cli.ExitUsage, err)
		}
		return f.replaceState(cmd, file, args[0], savedTokens{at: stat.ModTime()})
	})
	return cmd
}

func printRestored(w io.Writer, asJSON bool, r client.RestoreResult) error {
	if asJSON {
		return connect.NewJSON(w).Encode(struct {
			Revision uint64 `json:"revision"`
			Keys     uint64 `json:"keys"`
			Bytes    uint64 `json:"bytes"`
			Leases   uint64 `json:"leases"`
		}{r.Revision, r.Keys, r.Bytes, r.Leases})
	}
	_, err := fmt.Fprintf(w, "restored %d keys and %d leases, at revision %d\n", r.Keys, r.Leases, r.Revision)
	return err
}

func newSnapshotInspect() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "inspect FILE",
		Short: "Verify a snapshot file and summarize its contents",
		Long: `Verify an entire snapshot file and summarize its contents. This does not contact
a cluster.`,
		Example: `  trivet snapshot inspect backup.snapshot`,
		Args:    cli.TakesNames(1, 1),
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	cmd.RunE = cli.Action(cli.ExitNo, func(cmd *cobra.Command, args []string) error {
		file, err := os.Open(args[0])
		if err != nil {
			return cli.WithStatus(cli.ExitUsage, err)
		}
		defer file.Close()
		info, err := verifyUserSnapshot(file)
		if err != nil {
			return cli.Failf(cli.ExitNo, "%s: %w", args[0], err)
		}
		return printSnapshot(cmd.OutOrStdout(), asJSON, args[0], info)
	})
	return cmd
}

// snapshotJSON describes the contents of a snapshot file.
type snapshotJSON struct {
	File            string `json:"file"`
	Format          uint32 `json:"format"`
	FileBytes       uint64 `json:"file_bytes"`
	Index           uint64 `json:"index"`
	Revision        uint64 `json:"revision"`
	CompactRevision uint64 `json:"compact_revision"`
	Keys            uint64 `json:"keys"`
	Bytes           uint64 `json:"bytes"`
	Versions        uint64 `json:"versions"`
	Leases          uint64 `json:"leases"`
	Answers         uint64 `json:"answers"`
	StateHash       string `json:"state_hash"`
}

func printSnapshot(w io.Writer, asJSON bool, path string, info *store.SnapshotInfo) error {
	h := info.Header
	s := snapshotJSON{
		File: path, Format: info.Format, FileBytes: info.FileBytes,
		Index: h.GetIndex(), Revision: h.GetRevision(), CompactRevision: h.GetCompactRevision(),
		Keys: info.Keys, Bytes: info.Bytes, Versions: info.Versions, Leases: info.Leases, Answers: info.Answers,
		StateHash: fmt.Sprintf("%016x", h.GetStateHash()),
	}
	if asJSON {
		return connect.NewJSON(w).Encode(s)
	}
	_, err := fmt.Fprintf(w, `file              %s, verified
size              %d bytes, format %d
revision          %d
compact revision  %d
keys              %d, of %d bytes
versions          %d
leases            %d
answers           %d
state hash        %s
`, s.File, s.FileBytes, s.Format, s.Revision, s.CompactRevision, s.Keys, s.Bytes, s.Versions, s.Leases, s.Answers, s.StateHash)
	return err
}

// ageHeader is the prefix of age's binary format (https://age-encryption.org/v1).
const ageHeader = "age-encryption.org/"

// verifyUserSnapshot verifies a user-supplied snapshot, with a specific error if it is still encrypted.
func verifyUserSnapshot(file io.Reader) (*store.SnapshotInfo, error) {
	r := bufio.NewReaderSize(file, 1<<20)
	if first, err := r.Peek(len(ageHeader)); errors.Is(err, syscall.EISDIR) {
		return nil, errors.New("this is a directory, not a snapshot file: for a backup, use trivet restore --from DIR")
	} else if string(first) == ageHeader {
		return nil, errors.New("the file is encrypted: decrypt it with age -d, or use trivet restore --from DIR --age-identity FILE")
	}
	return store.VerifySnapshot(r)
}
