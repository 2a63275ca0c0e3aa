package rehearsal

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A quote is a command as a page of the manual gives it.
type quote struct{ page, text string }

var quotes []quote

func from(page, text string) quote {
	quotes = append(quotes, quote{page, text})
	return quote{page, text}
}

// Example values of the manual.
const (
	exampleHosts = "n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3"
	exampleData  = "/var/lib/trivet"
	exampleCerts = "/etc/trivet/certs"
)

var (
	certInit     = from("start-a-cluster.md", "trivet cert init n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3")
	serveInitial = from("start-a-cluster.md", "trivet serve --id n1 --data /var/lib/trivet --certs $certs --api 10.0.0.1:7071 --peer 10.0.0.1:7171 --initial-cluster $first")
	serveJoining = from("replace-a-member.md", "trivet serve --id n2 --data /var/lib/trivet --certs /etc/trivet/certs --api 10.0.0.2:7071 --peer 10.0.0.2:7171 "+
		"--join https://10.0.0.1:7071 --join-token-file t")
	ready           = from("start-a-cluster.md", "trivet ready --wait 60s")
	status          = from("start-a-cluster.md", "trivet status")
	tokenJoin       = from("add-a-member.md", "trivet token join > t")
	clusterReplace  = from("replace-a-member.md", "trivet cluster replace n2 > t")
	clusterRemove   = from("replace-a-member.md", "trivet cluster remove n2")
	clusterPromote  = from("add-a-member.md", "trivet cluster promote ID")
	clusterDemote   = from("add-a-member.md", "trivet cluster demote ID")
	clusterTransfer = from("upgrade.md", "trivet cluster transfer n3")

	writePeers      = from("recovery.md", "echo n3=10.0.0.3:7171 > peers")
	recoverData     = from("recovery.md", "trivet recover --data /var/lib/trivet --peers peers")
	recoverExport   = from("recover-from-panics.md", "trivet recover export --data DIR --stop-before N > keys.jsonl")
	loadKeys        = from("recover-from-panics.md", "trivet load keys.jsonl")
	chooseHistory   = from("restore-into-a-new-cluster.md", "--cluster NAME")
	restoreTarget   = from("restore-into-a-new-cluster.md", "trivet restore --from TARGET").plus("--yes")
	restoreSnapshot = from("restore-into-a-new-cluster.md", "trivet snapshot restore FILE").plus("--yes")
	backUp          = from("backups.md", "trivet backup --to /mnt/backups")

	tokenCreate  = from("secure-a-cluster.md", "trivet token create web --write carts/ --lock carts/ > web.token")
	tokenReset   = from("secure-a-cluster.md", "trivet token reset --data /var/lib/trivet > certs/admin/token")
	tokenRevoke  = from("security.md", "trivet token revoke ID")
	tokenList    = from("security.md", "trivet token list")
	certRenew    = from("reference/security.md", "trivet cert renew DIR")
	certInitNew  = from("rotate-the-ca.md", "trivet cert init --dir new n1=10.0.0.1 n2=10.0.0.2 n3=10.0.0.3")
	trustNewCA   = from("rotate-the-ca.md", "cat new/admin/ca.crt >> certs/admin/ca.crt")
	copyNewCAKey = from("rotate-the-ca.md", "cp new/n1/ca.key /etc/trivet/certs")
	certSwitchCA = from("rotate-the-ca.md", "trivet cert renew /etc/trivet/certs --authority new/n1")

	saveSnapshot    = from("upgrade.md", "trivet snapshot save before-upgrade.snapshot")
	holdLevel       = from("upgrade.md", "TRIVET_HOLD_LEVEL=13")
	clusterFinalize = from("upgrade.md", "trivet cluster finalize")

	clusterList = from("reference/kubernetes.md", "kubectl trivet exec -- cluster list").with("kubectl trivet exec --", "trivet")
)

// with replaces example values, given as pairs of old and new text.
func (q quote) with(pairs ...string) quote {
	for pair := range slices.Chunk(pairs, 2) {
		if !strings.Contains(q.text, pair[0]) {
			panic(q.text + " does not contain " + pair[0])
		}
	}
	return quote{q.page, strings.NewReplacer(pairs...).Replace(q.text)}
}

// plus appends options.
func (q quote) plus(options ...string) quote {
	return quote{q.page, q.text + " " + strings.Join(options, " ")}
}

// codeOn returns a page's code spans, and the lines of its shell examples without comments.
func codeOn(t *testing.T, page string) (spans, lines []string) {
	text, err := os.ReadFile(filepath.Join("..", "..", "docs", page))
	require.NoError(t, err)
	for i, part := range strings.Split(string(text), "```") {
		if i%2 == 0 {
			for _, span := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(part, -1) {
				spans = append(spans, span[1])
			}
			continue
		}
		for line := range strings.Lines(strings.ReplaceAll(part, "\\\n", "")) {
			line, _, _ = strings.Cut(line, " #")
			lines = append(lines, strings.TrimSuffix(strings.Join(strings.Fields(line), " "), " &&"))
		}
	}
	return spans, lines
}

func TestQuotesAreInTheManual(t *testing.T) {
	for _, q := range quotes {
		assert.True(t, slices.Contains(slices.Concat(codeOn(t, q.page)), q.text), "docs/%s no longer has `%s`: update the rehearsal", q.page, q.text)
	}
}

func TestEverySubcommandInTheExamplesIsRehearsed(t *testing.T) {
	subcommand := regexp.MustCompile(`(?:^| do )(trivet (?:(?:cert|cluster|snapshot|token) )?[a-z]+)`)
	for _, page := range []string{"start-a-cluster.md", "add-a-member.md", "replace-a-member.md", "recovery.md", "restore-into-a-new-cluster.md", "recover-from-panics.md", "security.md", "rotate-the-ca.md", "secure-a-cluster.md"} {
		_, lines := codeOn(t, page)
		for _, line := range lines {
			if found := subcommand.FindStringSubmatch(line); found != nil {
				quoted := slices.ContainsFunc(quotes, func(q quote) bool { return strings.HasPrefix(q.text, found[1]) })
				assert.True(t, quoted, "docs/%s has `%s`: add it to a procedure", page, found[1])
			}
		}
	}
}
