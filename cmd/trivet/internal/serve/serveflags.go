package serve

import (
	"errors"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"trivet/cmd/trivet/internal/cli"
	"trivet/httpapi"
	"trivet/internal/units"
	"trivet/raftnode"
)

// serveFlags holds the flags of serve.
type serveFlags struct {
	id, data                    string
	api, peer                   string
	advertiseAPI, advertisePeer string
	etcdFlags
	initialCluster            string
	clusterToken              string
	join                      []string
	role                      *cli.Choice
	timing, logStore          *cli.Choice
	quota, maxValue           units.Size
	snapshotBytes, maxRestore units.Size
	maxLockWaits              int
	httpFastPath              bool
	history                   time.Duration
	logLevel, logFormat       *cli.Choice
	logSlow                   time.Duration
	otlp, pprof               string
	insecure                  bool
	directIO                  bool
	noRestartStatus           int
	closedFlags
	allowHost []string

	// listedAt is this member's address in --initial-cluster, "" if it is not there.
	listedAt string
	// signals are those that the process gets, from its start on.
	signals <-chan os.Signal
	// late is set if this first member has found that the cluster runs already.
	late bool
	// version is the version of this binary.
	version string
}

func New() *cobra.Command {
	f := &serveFlags{quota: 8 << 30, maxValue: 1 << 20, snapshotBytes: raftnode.DefaultSnapshotBytes, maxRestore: httpapi.HardMaxRestoreBytes}
	cmd := &cobra.Command{
		Use:   "serve --id ID --data DIR",
		Short: "Run one node",
		Long: `Run one node of a cluster in the foreground: its HTTP API on --api, and the port
that the members reach each other by on --peer.

The first members of a new cluster are started with the same --initial-cluster,
each with its own --id, --data and --peer. From then on the data folder knows
the cluster, and --initial-cluster is ignored.

A further member is started with --join and the URL of any member's API. It asks
to be let in, again and again while no member answers, catches up and then votes
or, with --role replica, never does. The same command goes on from wherever it
was ended; --join is ignored once the data folder knows its cluster. A member
that was removed stops with exit status 1, or that of --no-restart-status.

With both, the same command line serves for every member for good, as in a
container whose volume may be lost. A member in the list begins the new cluster
with the others. If that runs already, it joins it, and takes the place of the
dead member that had its id.

With --certs, the folder that trivet cert init has made for this member, nothing
goes over the network in the clear, callers need an API token, and nobody but
members reaches the peer port. An address beyond loopback takes that, or
--insecure for a node that has something else in front.

On SIGTERM or SIGINT the node says on /readyz that it is draining, hands its
leadership over, closes each connection behind its next answer, then takes no more
requests, finishes those under way and exits with status 0; a second signal ends
it at once. Where it cannot start, it exits with status
1 and one line that names the file, address or flag at fault. If starting it again
cannot help, because the member was removed or the data folder is not its own, the
status is that of --no-restart-status. The log goes to standard error; the line
"listening" says that the node takes requests, and systemd is told the same
(Type=notify).`,
		Example: `  trivet serve --id n1 --data /var/lib/trivet \
    --api 127.0.0.1:7071 --peer 127.0.0.1:7171 \
    --initial-cluster n1=127.0.0.1:7171,n2=127.0.0.1:7172,n3=127.0.0.1:7173

  trivet serve --id n1 --data /var/lib/trivet    # later

  trivet serve --id n4 --data /var/lib/trivet \
    --api 127.0.0.1:7074 --peer 127.0.0.1:7174 --join http://127.0.0.1:7071

  trivet serve --id n1 --data /var/lib/trivet --certs /etc/trivet/certs \
    --api 10.0.0.1:7071 --peer 10.0.0.1:7171 \
    --initial-cluster n1=10.0.0.1:7171,n2=10.0.0.2:7171,n3=10.0.0.3:7171`,
		Args: cli.Takes(0, 0),
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.StringVar(&f.id, "id", "", "this member's name in the cluster, for good: 1 to 64 of a-z, A-Z, 0-9, '.', '-', '_'")
	flags.StringVar(&f.data, "data", "", "folder of everything that the node keeps; made where it is missing")
	flags.StringVar(&f.api, "api", "127.0.0.1:7071", "address of the HTTP API")
	flags.StringVar(&f.peer, "peer", "127.0.0.1:7171", "address of the port for other members")
	flags.StringVar(&f.initialCluster, "initial-cluster", "", "first members of a new cluster, as ID=HOST:PORT,…, the same on each of them")
	flags.StringVar(&f.clusterToken, "cluster-token", "", "any text, tells new clusters apart whose --initial-cluster is the same")
	flags.StringSliceVar(&f.join, "join", nil, "URLs of members of a running cluster to join; any of them will do")
	f.role = cli.ChoiceFlag(cmd, "role", "what becomes of a member that joins", "voter", "replica")
	flags.StringVar(&f.advertiseAPI, "advertise-api", "", "URL under which clients reach the API (default: that of --api)")
	flags.StringVar(&f.advertisePeer, "advertise-peer", "", "HOST:PORT under which members reach --peer (default: --peer)")
	f.timing = cli.ChoiceFlag(cmd, "timing", "how far the members are from each other", "lan", "wan")
	f.logStore = cli.ChoiceFlag(cmd, "log-store", "what keeps the log; by default what the data folder has, wal in a new one", raftnode.LogStoreWAL, raftnode.LogStoreBoltDB)
	f.logStore.Value = "" // use the kind that the folder has
	flags.BoolVar(&f.directIO, "direct-io", true, "write the log with io_uring and O_DIRECT where available; if false, use the page cache and fdatasync")
	f.etcdFlags.add(flags)
	flags.Var(&f.quota, "quota", "most live data, keys and values; the leader's holds for all; 0 for no bound")
	flags.Var(&f.maxValue, "max-value", "longest value; if it is not set, --etcd takes all that etcd takes, requests of 1.5MiB")
	flags.DurationVar(&f.history, "history", 5*time.Minute, "how long old revisions can be read, up to the last 100,000; the leader's holds for all")
	flags.Var(&f.snapshotBytes, "snapshot-bytes", "log written between two snapshots; unless this is below the default, a larger state may wait for more, up to its own size")
	flags.Var(&f.maxRestore, "max-restore", "largest backup that is restored; it is in every node's memory meanwhile")
	flags.IntVar(&f.maxLockWaits, "max-lock-waits", 4096, "most requests that wait for a lock here at one time")
	flags.BoolVar(&f.httpFastPath, "http-fast-path", true, "serve common HTTP/1.1 requests without net/http, which saves CPU; if false, use net/http for all")
	flags.StringSliceVar(&f.allowHost, "allow-host", nil, "names under which web browsers may reach the API; its addresses, localhost and --advertise-api always are")
	f.logLevel = cli.ChoiceFlag(cmd, "log-level", "least level to log", "info", "debug", "warn", "error")
	f.logFormat = cli.ChoiceFlag(cmd, "log-format", "form of the log", "text", "json")
	flags.DurationVar(&f.logSlow, "log-slow", time.Second, "log requests that take at least that long; 0 for none")
	flags.StringVar(&f.otlp, "otlp", "", "URL of an OpenTelemetry collector, as http://127.0.0.1:4318, for the requests whose callers trace them")
	flags.StringVar(&f.pprof, "pprof", "", "address of loopback, as 127.0.0.1:6060, at which this process is profiled by go tool pprof")
	flags.StringVar(&f.certs, "certs", "", "folder with this member's certificates: closes the node to whoever has no API token, and the peer port to all but members")
	f.joinCertificate.AddFlags(flags, "for --join at a member")
	flags.StringVar(&f.tlsCert, "tls-cert", "", "file with a certificate of your own for the API; read again when it changes")
	flags.StringVar(&f.tlsKey, "tls-key", "", "file with its key")
	flags.StringVar(&f.clientCA, "client-ca", "", "file with the CA whose certificates callers must have, beside their token")
	flags.StringVar(&f.joinTokenFile, "join-token-file", "", "file with a token from trivet token join: gets the member its certificates, and lets it in")
	flags.StringVar(&f.auditLog, "audit-log", "", "file that gets a line of JSON for each administrative call; - for standard error")
	flags.BoolVar(&f.insecure, "insecure", false, "listen beyond loopback without encryption or authentication")
	flags.IntVar(&f.noRestartStatus, "no-restart-status", cli.ExitNo, "exit status if starting again cannot help: the member was removed, or the data folder is not its own")
	for _, name := range []string{"id", "data"} {
		// This fails only if there is no such flag.
		_ = cmd.MarkFlagRequired(name)
	}
	_ = cmd.MarkFlagDirname("data")
	cli.NeedValues(cmd, "certs", "tls-cert", "tls-key", "client-ca", "audit-log")
	_ = cmd.MarkFlagDirname("certs")
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error { return checkSettings(cmd, serviceSettings) }
	cmd.RunE = cli.Action(cli.ExitNo, func(cmd *cobra.Command, _ []string) error {
		if cmd.Flags().Changed("max-value") {
			f.longest = f.maxValue
		}
		// Room for two: the signal that stops the node, and one that ends it at once.
		signals := make(chan os.Signal, 2)
		signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
		defer signal.Stop(signals)
		f.signals, f.version = signals, cmd.Root().Version
		err := f.serve(cmd.Context(), cmd.ErrOrStderr())
		if errors.Is(err, errJoinsInstead) {
			f.late = true
			err = f.serve(cmd.Context(), cmd.ErrOrStderr())
		}
		return f.ended(err)
	})
	return cmd
}
