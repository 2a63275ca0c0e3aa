package serve

import (
	"errors"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"trivet/cmd/trivet/internal/cli"
	"trivet/internal/units"
	"trivet/raftnode"
)

// serveFlags holds the flags of serve.
type serveFlags struct {
	id, data                    string
	api, peer                   string
	advertiseAPI, advertisePeer string
	etcdFlags
	sizingFlags
	initialCluster      string
	clusterToken        string
	join                []string
	role                *cli.Choice
	timing, logStore    *cli.Choice
	maxValue            units.Size
	maxLockWaits        int
	httpFastPath        bool
	logLevel, logFormat *cli.Choice
	logSlow             time.Duration
	otlp, pprof         string
	insecure            bool
	directIO            bool
	noRestartStatus     int
	shutdownDelay       time.Duration
	holdLevel           uint64
	securityFlags
	allowHost []string

	// listedAt is this member's address in --initial-cluster, "" if it is not there.
	listedAt string
	// signals receives SIGINT and SIGTERM, including those that arrive during startup.
	signals <-chan os.Signal
	// hangups receives SIGHUP.
	hangups <-chan os.Signal
	// forceJoin is set when serve runs a second time to join the cluster, for example because an initial member
	// found it already running.
	forceJoin bool
	// version is the version of this binary.
	version string
}

// New returns the serve command.
func New() *cobra.Command {
	f := &serveFlags{maxValue: 1 << 20}
	cmd := &cobra.Command{
		Use:   "serve --id ID --data DIR",
		Short: "Run a cluster member",
		Long: `Run one cluster member in the foreground. It serves the HTTP API on --api and
other members on --peer.

To bootstrap a cluster, start each initial member with the same
--initial-cluster and its own --id, --data and --peer.

To add a member, start it with --join and the API URL of any member. It retries
until it is admitted, catches up, and becomes a voter unless --role is replica.
An interrupted join resumes on restart. Neither flag changes the membership
once the data directory is initialized, but a member that listens on all
addresses still reads its own address from --initial-cluster.

With both flags, one command line works for the life of the cluster, even if a
container loses its volume. A listed member bootstraps the cluster with the
others or, if it is already running, joins it and replaces the dead member with
the same ID.

--certs, the member's directory from trivet cert init, encrypts all traffic,
requires API tokens and restricts the peer port to members. Listening on a
non-loopback address requires --certs or --insecure.

On SIGTERM or SIGINT, the member reports draining on /readyz, transfers
leadership, closes each connection after its next response, finishes in-flight
requests and exits with status 0. With --shutdown-delay, it keeps serving until
load balancers have noticed. A removed member also waits that long before it
exits. A second signal stops it immediately. SIGHUP reopens the audit log.

If startup fails, it prints the file, address or flag at fault and exits with
status 1. If restarting cannot help, because the member was removed or the data
directory belongs to another, the status is --no-restart-status.

Logs go to standard error. Once the member accepts requests, it logs "listening"
and notifies systemd (Type=notify).`,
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
	flags.StringVar(&f.id, "id", "", "permanent member ID: 1 to 64 characters from a-z, A-Z, 0-9, '.', '-', '_'")
	flags.StringVar(&f.data, "data", "", "data directory; created if missing")
	flags.StringVar(&f.api, "api", "127.0.0.1:7071", "listen address for the HTTP API")
	flags.StringVar(&f.peer, "peer", "127.0.0.1:7171", "listen address for peer traffic")
	flags.StringVar(&f.initialCluster, "initial-cluster", "", "initial members as ID=HOST:PORT,…; must be identical on each of them")
	flags.StringVar(&f.clusterToken, "cluster-token", "", "arbitrary text that distinguishes clusters with the same --initial-cluster")
	flags.StringSliceVar(&f.join, "join", nil, "API URLs of one or more members of the cluster to join")
	f.role = cli.ChoiceFlag(cmd, "role", "role of a joining member", "voter", "replica")
	flags.StringVar(&f.advertiseAPI, "advertise-api", "", "API URL to advertise to clients (default: derived from --api)")
	flags.StringVar(&f.advertisePeer, "advertise-peer", "", "HOST:PORT to advertise to other members (default: --peer)")
	flags.Uint64Var(&f.holdLevel, "hold-level", 0, "highest feature level to enable before trivet cluster finalize, so that an upgrade can be rolled back (default: no hold)")
	f.timing = cli.ChoiceFlag(cmd, "timing", "timeout profile for the network between members", "lan", "wan")
	f.logStore = cli.ChoiceFlag(cmd, "log-store", "log storage engine; without this flag, an existing data directory keeps its own", raftnode.LogStoreWAL, raftnode.LogStoreBoltDB)
	f.logStore.Value = "" // no default, so that an existing data directory keeps its log store
	flags.BoolVar(&f.directIO, "direct-io", true, "write the log with io_uring and O_DIRECT where available; if false, use the page cache and fdatasync")
	f.etcdFlags.add(flags)
	f.sizingFlags.add(flags)
	flags.Var(&f.maxValue, "max-value", "maximum value size; if unset, the etcd API accepts requests of up to 1.5MiB, like etcd")
	flags.Var(&f.maxRestore, "max-restore", "maximum size of a snapshot file to restore; auto accepts whatever fits the members' memory and disks")
	flags.IntVar(&f.maxLockWaits, "max-lock-waits", 4096, "maximum number of requests waiting for locks on this member")
	flags.BoolVar(&f.httpFastPath, "http-fast-path", true, "serve common HTTP/1.1 requests without net/http, which saves CPU; if false, use net/http for all")
	flags.StringSliceVar(&f.allowHost, "allow-host", nil, "additional host names, such as a load balancer's; browsers may use them, and the member's certificate covers them")
	flags.DurationVar(&f.shutdownDelay, "shutdown-delay", 0, "time to keep serving after SIGTERM while reporting not ready")
	f.logLevel = cli.ChoiceFlag(cmd, "log-level", "minimum log level", "info", "debug", "warn", "error")
	f.logFormat = cli.ChoiceFlag(cmd, "log-format", "log format", "text", "json")
	flags.DurationVar(&f.logSlow, "log-slow", time.Second, "log requests that take at least this long; 0 disables this")
	flags.StringVar(&f.otlp, "otlp", "", "OpenTelemetry collector URL for traced requests, such as http://127.0.0.1:4318")
	flags.StringVar(&f.pprof, "pprof", "", "loopback listen address for pprof profiles, such as 127.0.0.1:6060")
	flags.StringVar(&f.certs, "certs", "", "this member's certificate directory; enables TLS, API tokens and peer authentication")
	f.joinCertificate.AddFlags(flags, "for joining a cluster")
	flags.StringVar(&f.tlsCert, "tls-cert", "", "custom certificate file for the API; reloaded when it changes")
	flags.StringVar(&f.tlsKey, "tls-key", "", "private key file for --tls-cert")
	flags.StringVar(&f.clientCA, "client-ca", "", "CA file; clients must present a certificate signed by it, and a token unless the certificate is bound to one")
	flags.StringVar(&f.joinTokenFile, "join-token-file", "", "file with a token from trivet token join, used to obtain certificates and join")
	flags.StringVar(&f.auditLog, "audit-log", "", "file for a JSON log of administrative requests, reopened on SIGHUP; - for standard error (default: changes go to the main log)")
	flags.StringSliceVar(&f.auditPrefixes, "audit-prefix", nil, "key prefix whose writes are added to the audit log, with their keys but not their values; can be repeated")
	flags.BoolVar(&f.insecure, "insecure", false, "allow non-loopback addresses without encryption or authentication")
	flags.IntVar(&f.noRestartStatus, "no-restart-status", cli.ExitNo, "exit status if restarting cannot help: the member was removed, or the data directory belongs to another")
	for _, name := range []string{"id", "data"} {
		// This fails only if there is no such flag.
		_ = cmd.MarkFlagRequired(name)
	}
	_ = cmd.MarkFlagDirname("data")
	cli.NeedValues(cmd, "certs", "tls-cert", "tls-key", "client-ca", "audit-log", "audit-prefix")
	_ = cmd.MarkFlagDirname("certs")
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error { return checkSettings(cmd, serviceSettings) }
	cmd.RunE = cli.Action(cli.ExitNo, func(cmd *cobra.Command, _ []string) error {
		if cmd.Flags().Changed("max-value") {
			f.explicitMaxValue = f.maxValue
		}
		f.keepHistoryForEtcd(cmd.Flags())
		// Buffer two signals: the first starts a graceful shutdown, and the second aborts it.
		signals := make(chan os.Signal, 2)
		signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM)
		defer signal.Stop(signals)
		hangups := make(chan os.Signal, 1)
		signal.Notify(hangups, syscall.SIGHUP)
		defer signal.Stop(hangups)
		f.signals, f.hangups, f.version = signals, hangups, cmd.Root().Version
		stderr := cli.QueueStderr(cmd)
		queueGRPCLog(stderr)
		err := f.serve(cmd.Context(), stderr)
		for errors.Is(err, errJoinsInstead) && !f.forceJoin || errors.Is(err, errNewCertificates) {
			f.forceJoin = true
			err = f.serve(cmd.Context(), stderr)
		}
		return f.explainExit(err)
	})
	return cmd
}
