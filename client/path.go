package client

import (
	"encoding/base64"
	"net/url"
	"strings"
	"unicode/utf8"
)

const (
	kvPath       = "/v1/kv"
	kvPrefix     = "/v1/kv/"
	watchPath    = "/v1/watch"
	leasesPath   = "/v1/leases"
	locksPrefix  = "/v1/locks/"
	poolsPath    = "/v1/pools"
	queuesPath   = "/v1/queues"
	indexesPath  = "/v1/indexes"
	tokensPath   = "/v1/tokens"
	snapshotPath = "/v1/snapshot"
	logPath      = "/v1/log"
	advancePath  = "/v1/advance"
	compactPath  = "/v1/compact"
	statusPath   = "/v1/status"
	readyPath    = "/readyz"
	clusterPath  = "/v1/cluster"
	membersPath  = "/v1/cluster/members"
	transferPath = "/v1/cluster/transfer"

	// maxKeyBytes is the longest key that any server accepts.
	maxKeyBytes = 4096
)

// keyPath returns the percent-encoded path of a key.
//
// It escapes everything except RFC 3986's unreserved characters and slashes, so that `carts/7` stays readable
// in logs. A proxy may normalize a path with an empty, `.` or `..` segment, so for such keys it also escapes
// slashes, and the dots of the keys `.` and `..`.
func keyPath(key string) string {
	tidy := true
	for segment := range strings.SplitSeq(key, "/") {
		if segment == "" || segment == "." || segment == ".." {
			tidy = false
		}
	}
	return kvPrefix + percentEncoded(key, tidy)
}

// escaped percent-encodes a name, including slashes, for use in a path segment or header.
func escaped(name string) string { return percentEncoded(name, false) }

func percentEncoded(text string, slashes bool) string {
	const hexDigits = "0123456789ABCDEF"
	dots := text == "." || text == ".."
	b := make([]byte, 0, len(text)+16)
	for i := range len(text) {
		switch ch := text[i]; {
		case 'a' <= ch && ch <= 'z', 'A' <= ch && ch <= 'Z', '0' <= ch && ch <= '9',
			ch == '-', ch == '_', ch == '~', ch == '.' && !dots, ch == '/' && slashes:
			b = append(b, ch)
		default:
			b = append(b, '%', hexDigits[ch>>4], hexDigits[ch&15])
		}
	}
	return string(b)
}

// queryOf is a request's query while it is being built.
type queryOf []string

// add adds a parameter whose value is text.
func (q *queryOf) add(name, value string) {
	*q = append(*q, name+"="+url.QueryEscape(value))
}

// addBytes adds a parameter with arbitrary bytes. A value that is not UTF-8 is sent in base64, with "64"
// appended to the name.
func (q *queryOf) addBytes(name, value string) {
	if utf8.ValidString(value) {
		q.add(name, value)
		return
	}
	q.add(name+"64", base64.StdEncoding.EncodeToString([]byte(value)))
}

func (q queryOf) String() string { return strings.Join(q, "&") }
