package admincmd

import (
	"crypto/rand"
	"crypto/tls"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"text/tabwriter"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/cmd/trivet/internal/serve"
	"trivet/internal/access"
	"trivet/internal/apijson"
	"trivet/internal/certs"
)

// NewToken returns the token command.
func NewToken() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "token COMMAND",
		Short: "Create, list and revoke API tokens",
		Long: `Manage API tokens, which authenticate clients of a secured cluster and define
their permissions. All subcommands except self and reset require an admin token.`,
		Example: `  trivet token create deploy --write app/ --ttl 720h > deploy.token
  trivet get app/version --token-file deploy.token
  trivet token list`,
		Args: cli.Takes(0, 0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return cli.Failf(cli.ExitUsage, "missing subcommand: %s create, join, list, revoke, free, self or reset", cmd.CommandPath())
		},
	}
	cmd.AddCommand(newTokenCreate(), newTokenJoin(), newTokenList(), newTokenRevoke(), newTokenFree(), newTokenSelf(), newTokenReset())
	return cmd
}

func newTokenCreate() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Create a token and print its secret",
		Long: `Create an API token and print its secret, which cannot be retrieved later. NAME
identifies its holder. --read, --write and --none apply to key prefixes, and the
longest match wins. --write implies --read. --all read allows reading all keys.

--one-pool carts grants the pool carts, while --pool carts also grants carts-eu.
For --index and --enqueue, a final slash selects exactly one name.

Leases and sessions are shared by all tokens with the same NAME. To rotate a
token, create another with that name, deploy it, and revoke the old one.

With --certificate, the token has no secret and its ID is printed. It applies to
requests without a token whose client certificate has that name and was issued
by the members' --client-ca. Repeat the command with --ttl to renew the binding,
and add --replace to change its permissions.`,
		Example: `  trivet token create deploy --write app/ --ttl 720h > deploy.token
  trivet token create web --all read --none secrets/ --write carts/ --lock carts/
  trivet token create shop --write shop/ --index shop- --enqueue mail/
  trivet token create prometheus --metrics
  trivet token create kubernetes --certificate CN=kube-apiserver --admin`,
		Args: cli.Takes(1, 1),
	}
	flags := cmd.Flags()
	flags.SortFlags = false
	grants := []struct {
		flag, kind, right, usage string
		prefixes                 []string
	}{
		{flag: "read", kind: "keys", right: "read", usage: "prefix of keys that may be read"},
		{flag: "write", kind: "keys", right: "write", usage: "prefix of keys that may be read and written"},
		{flag: "none", kind: "keys", right: "none", usage: "prefix of keys to deny access to"},
		{flag: "lock", kind: "locks", right: "write", usage: "prefix of locks that may be acquired"},
		{flag: "read-pool", kind: "pools", right: "read", usage: "prefix of pools that may be followed"},
		{flag: "pool", kind: "pools", right: "write", usage: "prefix of pools that may be joined and changed"},
		{flag: "read-one-pool", kind: "pool", right: "read", usage: "name of a pool that may be followed"},
		{flag: "one-pool", kind: "pool", right: "write", usage: "name of a pool that may be joined and changed"},
		{flag: "index", kind: "indexes", right: "write", usage: "prefix of indexes that may be created and dropped, on keys that may be written"},
		{flag: "enqueue", kind: "enqueue", right: "write", usage: "prefix of queues to which jobs may be added"},
	}
	for i := range grants {
		flags.StringArrayVar(&grants[i].prefixes, grants[i].flag, nil, grants[i].usage)
		cli.NeedValues(cmd, grants[i].flag)
	}
	unlimited := []string{"read", "write", "lock", "read-pool", "pool", "index", "enqueue"}
	all := flags.StringSlice("all", nil, "`permission` to grant without a prefix: "+strings.Join(unlimited, ", "))
	cli.NotFromEnv(cmd, "all")
	var t apijson.NewToken
	flags.BoolVar(&t.Admin, "admin", false, "grant all permissions, including membership, tokens and backups")
	flags.BoolVar(&t.Metrics, "metrics", false, "allow reading metrics")
	ttl := flags.String("ttl", "", "token lifetime, such as 720h or 90d (default: no expiry)")
	identity := flags.String("certificate", "", "bind the token to client certificates with this identity: CN=NAME, DNS=NAME or URI=URI")
	flags.BoolVar(&t.Replace, "replace", false, "with --certificate: change the permissions of an existing binding")
	cli.NotFromEnv(cmd, "certificate")
	cli.NotFromEnv(cmd, "replace")
	cli.NotFromEnv(cmd, "read-one-pool")
	cli.NotFromEnv(cmd, "one-pool")
	cli.NotFromEnv(cmd, "index")
	cli.NotFromEnv(cmd, "enqueue")
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		t.Name = new(strings.TrimSpace(args[0]))
		if kind, name, ok := strings.Cut(*identity, "="); ok { // openssl prints "CN = name"
			*identity = strings.ToUpper(strings.TrimSpace(kind)) + "=" + strings.TrimSpace(name)
			if strings.HasPrefix(*identity, "CN=") && strings.Contains(name, "=") {
				fmt.Fprintf(cmd.ErrOrStderr(), "trivet: %q is compared with the common name only, not with the whole subject\n", name)
			}
		}
		if cmd.Flags().Changed("certificate") && !access.IsIdentity(*identity) {
			return cli.Failf(cli.ExitUsage, "--certificate: %q is not an identity: use CN=NAME, DNS=NAME or URI=URI", *identity)
		}
		t.Certificate = apijson.UnlessZero(*identity)
		for _, name := range *all {
			if !slices.Contains(unlimited, name) {
				return cli.Failf(cli.ExitUsage, "--all: %q is not one of %s", name, strings.Join(unlimited, ", "))
			}
		}
		// The longest prefix decides, so a permission to read can be an exception to one to write.
		grantsAny := func(flag string) bool { return flags.Changed(flag) || slices.Contains(*all, flag) }
		mayRestrict := map[string]bool{"none": true, "read": grantsAny("write"), "read-pool": grantsAny("pool"), "read-one-pool": grantsAny("pool")}
		for _, g := range grants {
			if slices.Contains(*all, g.flag) {
				g.prefixes = append(g.prefixes, "")
			}
			for _, prefix := range g.prefixes {
				// An exception that matches nothing would leave the keys open. Any other such rule only grants less.
				if mayRestrict[g.flag] && (strings.Contains(prefix, "*") || strings.Contains(prefix, "/,")) {
					return cli.Failf(cli.ExitUsage, "--%s %q is one prefix, not a pattern or a list: give a plain prefix, and repeat the flag for several", g.flag, prefix)
				} else if strings.Contains(prefix, ",") {
					fmt.Fprintf(cmd.ErrOrStderr(), "trivet: --%s %q is one prefix with a comma; repeat the flag for several\n", g.flag, prefix)
				}
				rule := apijson.NewRule(g.kind, prefix, g.right)
				if (rule.Pools != nil || rule.Pool != nil) && strings.Contains(prefix, "/") {
					return cli.Failf(cli.ExitUsage, "--%s %q grants nothing, because pool names have no slash; for a single pool, use --one-pool NAME or --read-one-pool NAME", g.flag, prefix)
				}
				rule.All = prefix == ""
				t.Rules = append(t.Rules, rule)
			}
		}
		if len(t.Rules) == 0 && !t.Admin && !t.Metrics {
			return cli.Failf(cli.ExitUsage, "the token has no permissions: specify --read, --write, --lock, --pool, --enqueue, --metrics or --admin")
		}
		return createToken(cmd, f, t, *ttl, func(secret string) (string, error) { return secret, nil })
	})
	return cmd
}

// createToken creates a token and prints its secret, formatted by shown. The secret is generated locally and
// only its hash is sent, so the request is safe to retry and the secret is not transmitted. A token that is
// bound to a certificate has no secret, so its ID is printed instead.
func createToken(cmd *cobra.Command, f *connect.Flags, t apijson.NewToken, ttl string, shown func(secret string) (string, error)) error {
	if ttl != "" || cli.OnCommandLine(cmd, "ttl") {
		t.TTL = new(apijson.Duration)
		if err := t.TTL.UnmarshalText([]byte(ttl)); err != nil {
			return cli.Failf(cli.ExitUsage, "--ttl: %q: %v", ttl, err)
		}
	}
	if t.Certificate != nil {
		return bindToken(cmd, f, t)
	}
	var random [32]byte
	_, _ = rand.Read(random[:]) // never fails
	secret, hash := access.Secret(random)
	t.Hash = new(hex.EncodeToString(hash[:]))
	if err := f.Check(); err != nil {
		return err
	}
	connect.KeepSecret(cmd.OutOrStdout())
	asJSON := f.JSON
	f.JSON = false
	var made apijson.Token
	return postToken(cmd, f, t, &made, func(out io.Writer) error {
		text, err := shown(secret)
		if err != nil {
			return err
		}
		if !asJSON {
			_, err := fmt.Fprintln(out, text)
			return err
		}
		// Unlike the HTTP API, the command prints these fields even if they are empty.
		doc := struct {
			apijson.Token
			Remaining string `json:"remaining"`
			Join      bool   `json:"join"`
			UsedBy    string `json:"used_by"`
		}{made, "", made.Join, apijson.Value(made.UsedBy)}
		if doc.Secret = text; made.Remaining != nil {
			doc.Remaining = time.Duration(*made.Remaining).String()
		}
		return apijson.Write(out, doc)
	})
}

// bindToken creates a token that is bound to a certificate identity, and prints its ID.
func bindToken(cmd *cobra.Command, f *connect.Flags, t apijson.NewToken) error {
	var made apijson.Token
	return postToken(cmd, f, t, &made, func(out io.Writer) error {
		_, err := fmt.Fprintln(out, made.ID)
		return err
	})
}

// postToken is changeCluster for POST /v1/tokens.
func postToken(cmd *cobra.Command, f *connect.Flags, t apijson.NewToken, made *apijson.Token, text func(out io.Writer) error) error {
	body, err := json.Marshal(t)
	if err != nil {
		return err
	}
	return changeCluster(cmd, f, client.JSONRequest{Method: http.MethodPost, Path: "/v1/tokens", Body: body}, made, text)
}

func newTokenJoin() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "join",
		Short: "Create a join token for one new member",
		Long: `Create and print a single-use join token. A new member uses it to authenticate
the cluster, obtain certificates and join.`,
		Example: `  trivet token join > t
  # on the new host:
  trivet serve --id n4 --data /var/lib/trivet --certs /etc/trivet/certs \
    --api 10.0.0.4:7071 --peer 10.0.0.4:7171 \
    --join https://10.0.0.1:7071 --join-token-file t`,
		Args: cli.Takes(0, 0),
	}
	ttl := cmd.Flags().String("ttl", "1h", "token lifetime")
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, _ []string) error {
		if err := f.Check(); err != nil {
			return err
		}
		if f.CA == "" {
			return cli.Failf(cli.ExitUsage, "--certs or --ca is missing: a join token identifies the cluster by its CA")
		}
		return printJoinToken(cmd, f, *ttl)
	})
	return cmd
}

// printJoinToken creates and prints a join token. f must be checked and have a CA.
func printJoinToken(cmd *cobra.Command, f *connect.Flags, ttl string) error {
	var lastConn atomic.Pointer[tls.ConnectionState] // TLS state of the last connection, which delivered the response
	f.TLS.VerifyConnection = func(state tls.ConnectionState) error {
		lastConn.Store(&state)
		return nil
	}
	t := apijson.NewToken{Name: new("join"), Join: true}
	return createToken(cmd, f, t, ttl, func(secret string) (string, error) { return JoinTokenFor(lastConn.Load(), secret, cmd.ErrOrStderr()) })
}

// JoinTokenFor returns a join token that pins the trust anchor of a connection. It writes a note if
// the anchor is not the cluster's own CA.
func JoinTokenFor(state *tls.ConnectionState, secret string, notes io.Writer) (string, error) {
	if state == nil {
		return "", errors.New("the member responded without TLS, so a new member could not authenticate it: start the members with --certs")
	}
	anchor := certs.Anchor(*state)
	switch {
	case anchor.Equal(state.PeerCertificates[0]):
		fmt.Fprintf(notes, "trivet: the token pins the member's --tls-cert, so --join must name a member with that certificate (%s)\n",
			strings.Join(certs.Names(anchor), ", "))
	case !certs.IsClusterCA(anchor):
		fmt.Fprintf(notes, "trivet: the token pins the CA %q: the new member will send it to any server with a certificate from that CA for the --join host\n", anchor.Subject)
	}
	return certs.JoinToken(anchor, secret), nil
}

// getTokens sends a GET request to one of the token endpoints, and prints the response as changeCluster does.
func getTokens(cmd *cobra.Command, f *connect.Flags, path string, response any, text func(out io.Writer) error) error {
	return changeCluster(cmd, f, client.JSONRequest{Method: http.MethodGet, Path: path}, response, text)
}

func newTokenList() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the tokens, without their secrets",
		Long: `List API tokens with their names, permissions and expiry. Ages use the cluster's
clock, which does not advance while the cluster is idle.`,
		Example: `  trivet token list
  trivet token list --json`,
		Args: cli.Takes(0, 0),
	}
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, _ []string) error {
		var list apijson.Tokens
		return getTokens(cmd, f, "/v1/tokens", &list, func(out io.Writer) error { return writeTokens(out, list.Tokens.Slice()...) })
	})
	return cmd
}

func newTokenSelf() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "self",
		Short: "Show the current token's permissions",
		Long: `Show the permissions of the token in use. The exit status is 1 if there is no
token and the member does not require one.`,
		Example: `  trivet token self
  trivet token self --token-file deploy.token`,
		Args: cli.Takes(0, 0),
	}
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, _ []string) error {
		var own apijson.Token
		return getTokens(cmd, f, "/v1/tokens/self", &own, func(out io.Writer) error { return writeTokens(out, own) })
	})
	return cmd
}

func writeTokens(out io.Writer, tokens ...apijson.Token) error {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "ID\tNAME\tALLOWS\tAGE\tENDS IN")
	for _, t := range tokens {
		ends := "never"
		if t.Remaining != nil {
			ends = displayDuration(time.Duration(*t.Remaining))
		}
		if t.Certificate != "" {
			t.Name += " (certificate " + t.Certificate + ")"
		}
		fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\n", t.ID, t.Name, allows(t), displayDuration(time.Duration(t.Age)), ends)
	}
	return table.Flush()
}

// displayDuration rounds a duration for display.
func displayDuration(d time.Duration) string {
	switch {
	case d >= 48*time.Hour:
		return fmt.Sprintf("%dd", (d+12*time.Hour)/(24*time.Hour))
	case d >= time.Minute:
		return strings.TrimSuffix(d.Truncate(time.Minute).String(), "0s")
	}
	return d.Truncate(time.Second).String()
}

// allows summarizes the token's permissions for display.
func allows(t apijson.Token) string {
	var parts []string
	switch {
	case t.Admin:
		parts = append(parts, "everything")
	case t.Join && apijson.Value(t.UsedBy) != "":
		parts = append(parts, "nothing more: it has let "+*t.UsedBy+" in")
	case t.Join:
		parts = append(parts, "one member to join")
	}
	if t.Metrics {
		parts = append(parts, "metrics")
	}
	for _, r := range t.Rules {
		kind, prefix := r.Target()
		what := map[string]string{"locks": "locks ", "pools": "pools ", "pool": "the pool ", "indexes": "indexes ", "enqueue": "new jobs of "}[kind]
		parts = append(parts, r.Right+" "+what+displayPrefix(prefix))
	}
	return strings.Join(parts, ", ")
}

// displayPrefix quotes a prefix that would be invisible or ambiguous in a table.
func displayPrefix(prefix string) string {
	if prefix == "" || !utf8.ValidString(prefix) || strings.ContainsFunc(prefix, func(r rune) bool { return r <= ' ' || r == ',' || r == 0x7f }) {
		return fmt.Sprintf("%q", prefix)
	}
	return prefix
}

func newTokenRevoke() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "revoke ID",
		Short: "Revoke a token",
		Long: `Revoke the token with this ID. Once the command returns, no member accepts it
for writes or linearizable reads. A partitioned member may still serve stale
reads until it reconnects, and bounded reads within their bound.

The exit status is 1 if the token does not exist.`,
		Example: `  trivet token list
  trivet token revoke 1f0c9a03b7d25e64`,
		Args: cli.Takes(1, 1),
	}
	f := connect.AddClusterFlags(cmd)
	cmd.RunE = cli.Action(cli.ExitUnserved, func(cmd *cobra.Command, args []string) error {
		id := strings.ToLower(strings.TrimSpace(args[0]))
		if access.IsSecret(id) { // accept a whole secret, which contains the ID
			id, _, _ = strings.Cut(strings.TrimPrefix(id, access.SecretPrefix), ".")
		}
		if _, err := access.ParseID(id); err != nil {
			return cli.Failf(cli.ExitUsage, "%q: %w (trivet token list shows them)", args[0], err)
		}
		if err := f.Check(); err != nil {
			return err
		}
		// List the admin tokens before the revocation, because this command may revoke its own token.
		last := isLastAdmin(f, id)
		var gone apijson.Revoked
		err := changeCluster(cmd, f, client.JSONRequest{Method: http.MethodDelete, Path: "/v1/tokens/" + id}, &gone, func(out io.Writer) error {
			_, err := fmt.Fprintf(out, "%s (%s) is revoked\n", gone.ID, gone.Name)
			return err
		})
		if err == nil && last {
			fmt.Fprintln(cmd.ErrOrStderr(), "trivet: that was the last admin token: to create another, run trivet token reset --data DIR on any member's host")
		}
		return err
	})
	return cmd
}

// isLastAdmin reports whether id identifies the only admin token. It returns false if the tokens cannot be
// listed.
func isLastAdmin(f *connect.Flags, id string) bool {
	brief := *f
	brief.Timeout = min(f.Timeout, connect.ResponseTimeout)
	response, err := brief.Send(client.JSONRequest{Method: http.MethodGet, Path: "/v1/tokens"})
	var list apijson.Tokens
	if err != nil || apijson.Unmarshal(response, &list) != nil {
		return false
	}
	admins := slices.DeleteFunc(list.Tokens.Slice(), func(t apijson.Token) bool { return !t.Admin })
	return len(admins) == 1 && admins[0].ID == id
}

func newTokenReset() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "reset --data DIR",
		Short: "Create an admin token through a member's data directory",
		Long: `Create and print an admin token on a member's host. Use this when securing an
existing cluster, or after losing the last admin token. The member adds it to
the cluster within about a second, or when it next starts.

Save the token in a file for --token-file, or as "token" in your --certs
directory.`,
		Example: `  trivet token reset --data /var/lib/trivet > admin.token
  trivet token list --token-file admin.token`,
		Args: cli.Takes(0, 0),
	}
	var data string
	cmd.Flags().StringVar(&data, "data", "", "the member's data directory")
	_ = cmd.MarkFlagRequired("data")
	_ = cmd.MarkFlagDirname("data")
	cmd.RunE = cli.Action(cli.ExitNo, func(cmd *cobra.Command, _ []string) error {
		connect.KeepSecret(cmd.OutOrStdout())
		active, err := serve.ResetToken(cmd.Context(), data, func(secret string) error {
			_, err := fmt.Fprintln(cmd.OutOrStdout(), secret)
			return err
		})
		if err != nil {
			return err
		}
		if cli.TerminalOf(cmd.OutOrStdout()) != nil { // redirected output is already saved
			fmt.Fprintln(cmd.ErrOrStderr(), "trivet: save this token in a file for --token-file, or as \"token\" in your --certs directory")
		}
		if !active {
			fmt.Fprintln(cmd.ErrOrStderr(), "trivet: the token is not active yet: the member must be running, and its cluster must have a leader")
		}
		return nil
	})
	return cmd
}
