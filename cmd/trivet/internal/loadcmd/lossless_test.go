package loadcmd

import (
	"encoding/json"
	"encoding/json/jsontext"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"trivet/client"
	"trivet/cmd/trivet/internal/cli"
	"trivet/cmd/trivet/internal/connect"
	"trivet/internal/testing/longtest"
)

// awkwardTexts mean something in one of the formats, or to a spreadsheet.
var awkwardTexts = []string{
	"", " ", "a", "é😀", "007", "1.0", "1E+5", "=1+1", "'", "'99", `"`, ",", ";", "\t", "\n", "\r", "\r\n", "\x00", "\ufeff", "\u2028",
	`\`, `\N`, `\.`, `\t`, `\x41`, "NULL", "null", "true", "Total", "$date", "{}", "trivet_key", "trivet_value", "trivet_evictable",
}

func randomText(r *rand.Rand) (text string) {
	for range 1 + r.IntN(2) {
		text += awkwardTexts[r.IntN(len(awkwardTexts))]
	}
	return text
}

func quoted(text string) string {
	b, _ := json.Marshal(text)
	return string(b)
}

func randomJSON(r *rand.Rand, depth int) string {
	switch kind := r.IntN(6); {
	case kind == 0 && depth > 0:
		return randomDocument(r, depth-1)
	case kind == 1 && depth > 0:
		return "[" + randomJSON(r, depth-1) + "," + randomJSON(r, depth-1) + "]"
	case kind == 2:
		literals := []string{"null", "true", "false", "0", "-0.10", "1e400", "12345678901234567890.123456789010"}
		return literals[r.IntN(len(literals))]
	}
	return quoted(randomText(r))
}

func randomDocument(r *rand.Rand, depth int) string {
	var fields []string
	for _, i := range r.Perm(len(awkwardTexts))[:r.IntN(5)] {
		fields = append(fields, quoted(awkwardTexts[i])+":"+randomJSON(r, depth))
	}
	return "{" + strings.Join(fields, ",") + "}"
}

// fillRandomly writes keys under k/ with every combination of marks and expiries.
func (s *syncSite) fillRandomly(r *rand.Rand, document func() string) {
	end, txn := time.Now().Add(time.Hour).Truncate(time.Millisecond), s.Txn()
	expiries := [][]client.OpPutOption{
		nil, {client.WithExpiresAt(end)}, {client.WithTTL(2 * time.Hour)}, {client.WithTTLUntil(3*time.Hour, end)}, {client.WithTTL(4 * time.Hour), client.TTLPauses()},
	}
	for i := range 60 {
		key := fmt.Sprint("k/", i, []string{"", randomText(r), "\xff"}[r.IntN(3)])
		value := []string{document(), document(), document(), "[" + randomJSON(r, 1) + "]", "t" + randomText(r), "", "\xff" + randomText(r)}[r.IntN(7)]
		options := expiries[i%len(expiries)]
		if i%2 == 0 {
			options = append(options, client.Evictable())
		}
		txn.Then(client.OpPut(key, []byte(value), options...))
	}
	_, err := txn.Commit(s.t.Context())
	require.NoError(s.t, err)
}

// describeKeys returns the value, the mark and the expiry of each key under k/. A TTL that pauses is rounded, because a
// backup has only its remainder. If a load may fix such a TTL to its end, only that is described.
func (s *syncSite) describeKeys(keepsPauses bool) map[string]string {
	keys := map[string]string{}
	stream := connect.Stream{Client: s.Client, Prefix: "k/"}
	require.NoError(s.t, stream.Each(s.t.Context(), func(it connect.StreamedItem) error {
		ttl, _ := time.ParseDuration(it.TTL)
		expiry := fmt.Sprint(ttl, " until ", it.Deadline.UnixMilli())
		switch left := time.Until(it.ExpiresAt).Round(time.Hour); {
		case it.Lease == 0:
			expiry = "permanent"
		case left == 4*time.Hour && !keepsPauses:
			expiry = "in 4h"
		case ttl == 0:
			expiry = fmt.Sprint("at ", it.ExpiresAt.UnixMilli())
		case it.Deadline.IsZero():
			expiry = fmt.Sprint(ttl.Round(time.Hour), " with pauses")
		case ttl == 2*time.Hour: // the member's clock, not the test's, has set this deadline
			expiry = fmt.Sprint(ttl, " with ", left, " left")
		}
		value := jsontext.Value(bytesOf(it.Value, it.Value64))
		if value.Kind() == '{' {
			require.NoError(s.t, value.Format()) // respells only the escapes in strings
		}
		keys[string(bytesOf(it.Key, it.Key64))] = fmt.Sprintf("%q, evictable: %v, %s", []byte(value), it.Evictable, expiry)
		return nil
	}))
	return keys
}

// CSV keeps only documents whose fields are the same in all rows, and are text or have a --type.
func TestExportFollowedByLoadIsLossless(t *testing.T) {
	s := newSyncSite(t)
	for seed := range longtest.Size(2, 20) {
		for format, flags := range map[string]string{
			"backup":  "--format json",
			"jsonl":   "--key {trivet_key} --format json",
			"csv":     "--key {trivet_key} --format csv --type j=json",
			"raw-csv": "--key {trivet_key} --format raw-csv --type j=json",
		} {
			r := rand.New(rand.NewPCG(uint64(seed), 0))
			s.fillRandomly(r, func() string {
				if strings.HasSuffix(format, "csv") {
					return fmt.Sprintf(`{"a":%s,"b":%s,"j":[%s]}`, quoted(randomText(r)), quoted(randomText(r)), randomJSON(r, 2))
				}
				return randomDocument(r, 2)
			})
			want, file := s.describeKeys(format == "backup"), string(simSite{t: t, Client: s.Client}.export())
			if format != "backup" {
				status, rows, stderr := exportRows(t, s.cluster.Endpoints()[0], "k/", "--format", format)
				require.Zero(t, status, stderr)
				file = rows
			}
			s.load(0, file, flags+" --compare")
			for _, mode := range []string{"", " --prefix k/ --sync --yes --expect-rows 60"} {
				_, err := s.DeleteRange(t.Context(), client.Prefix("k/"))
				require.NoError(t, err)
				s.load(0, file, flags+mode)
				require.Equal(t, want, s.describeKeys(format == "backup"), "seed %d, %s%s", seed, format, mode)
			}
			_, err := s.DeleteRange(t.Context(), client.Prefix("k/"))
			require.NoError(t, err)
		}
	}
}

func TestAKeyDiffersFromItsRowIfOnlyOneIsEvictable(t *testing.T) {
	s := newSyncSite(t)
	for _, ttl := range []time.Duration{0, time.Hour} {
		for _, keyIsEvictable := range []bool{true, false} {
			for _, repair := range []string{"--merge", "--prefix k/ --sync --yes --expect-rows 2"} {
				var options []client.PutOption
				if ttl > 0 {
					options = append(options, client.WithTTL(ttl), client.TTLPauses())
				}
				if keyIsEvictable {
					options = append(options, client.Evictable())
				}
				var file string
				for _, key := range []string{"k/a", "k/b"} {
					s.put(key, "v", options...)
					file += fmt.Sprintf(`{"key":%q,"value":"v","ttl":"%v","evictable":%v}`+"\n", key, ttl, !keyIsEvictable)
				}
				require.Contains(t, s.load(cli.ExitNo, file, "--compare"), "2 changed")
				require.Equal(t, 2, strings.Count(s.load(cli.ExitNo, file, ""), "only one of the key and the row is evictable"))
				s.load(0, file, repair)
				require.Equal(t, !keyIsEvictable, s.items()["k/a"].Evictable)
			}
		}
	}
	s.load(cli.ExitUsage, `{"key":"d","value":"v"}`+"\n"+`{"key":"d","value":"v","evictable":true}`, "")
}

func TestTheMarkOfAnExportCanBeOmitted(t *testing.T) {
	s := newSyncSite(t)
	for _, file := range []string{"id,trivet_evictable\n1,TRUE\n", "id\n1\n", `{"id":"1","trivet_evictable":true}`, `{"id":"1"}`} {
		s.load(0, file, "--key {id} --omit trivet_evictable")
		require.False(t, s.items()["1"].Evictable, file)
	}
	const ofAnEarlierRelease = `{"id":"2","trivet_evictable":"a field"}`
	s.load(0, ofAnEarlierRelease, "--key {id}")
	require.Equal(t, ofAnEarlierRelease, string(s.items()["2"].Value))
}

func TestAListOfKeysLosesNoField(t *testing.T) {
	s := newSyncSite(t)
	require.Contains(t, s.load(0, `{"key":"old","value":"v","expires_at":"2020-01-01T00:00:00Z"}`, ""), "have expired")
	for _, field := range []string{`"currency":"EUR"`, `"currency":null`} {
		require.Contains(t, s.load(cli.ExitUsage, `{"key":"k","value":990,`+field+`}`, ""), "--omit")
	}
	s.load(cli.ExitUsage, `{"key":"k","value":990,"json":1}`, "")
	require.Empty(t, s.items())
	s.load(0, `{"key":"k","value":990,"currency":"EUR"}`, "--omit currency,absent")

	end := time.Now().Add(time.Hour).Truncate(time.Second)
	s.load(0, fmt.Sprintf(`{"key":"fixed","value":"v","lease":7,"ttl":"0s","expires_at":%q}`+"\n"+`{"key":"both","value":"v","ttl":"9h","expires_at":%[1]q}`, end.Format(time.RFC3339)), "")
	require.WithinDuration(t, end, s.lease("fixed").ExpiresAt, 0)
	require.WithinDuration(t, end, s.lease("both").Deadline, 0)
}

// Each writer escapes a value as its database does.
func TestWithAFormatNoValueStopsALoadOrIsMisread(t *testing.T) {
	s := newSyncSite(t)
	mysql := strings.NewReplacer(`\`, `\\`, "\t", "\\\t", "\n", "\\\n")
	escaped := strings.NewReplacer(`\`, `\\`, "\t", `\t`, "\n", `\n`)
	for flags, line := range map[string]func(id int, text string) string{
		"--format json": func(id int, text string) string { return fmt.Sprintf(`{"id":"%d","text":%s}`, id, quoted(text)) },
		"--format csv --columns id,text": func(id int, text string) string {
			if text == "" || strings.ContainsAny(text, "\",\r\n") {
				text = `"` + strings.ReplaceAll(text, `"`, `""`) + `"`
			}
			return fmt.Sprint(id, ",", text)
		},
		"--format copy --columns id,text":             func(id int, text string) string { return fmt.Sprint(id, "\t", mysql.Replace(text)) },
		"--format copy --null NULL --columns id,text": func(id int, text string) string { return fmt.Sprint(id, "\t", escaped.Replace(text)) },
	} {
		var file strings.Builder
		var texts []string
		for _, first := range awkwardTexts {
			for _, second := range []string{"", "\r", "\r\n", "\r\nx"} {
				text := first + second
				mixesEndings := strings.Contains(flags, "copy") && strings.HasSuffix(text, "\r")
				if (text != "NULL" || !strings.Contains(flags, "NULL")) && (len(texts) > 0 || second == "") && !mixesEndings {
					file.WriteString(line(len(texts), text) + "\n")
					texts = append(texts, text)
				}
			}
		}
		s.load(0, file.String(), "--key t/{id} --merge "+flags)
		items := s.items()
		for id, text := range texts {
			require.JSONEq(t, fmt.Sprintf(`{"id":"%d","text":%s}`, id, quoted(text)), string(items[fmt.Sprint("t/", id)].Value), flags)
		}
	}
	require.Contains(t, s.load(cli.ExitUsage, "id\tnote\n1\tone\\ntwo\n2\tNULL\n", "--key n/{id}"), "--format copy --null NULL")
	require.Contains(t, s.load(0, "id\tnote\n2\tNULL\n", "--key n/{id} --format copy"), "--null 'NULL'")
}

func TestAScheduledLoadWorksEveryNightOrNever(t *testing.T) {
	s := newSyncSite(t)
	for _, night := range []string{"", "\n", "\ufeff", "[]", `{"id":"other"}`, `{"id":"1","deleted":"2026-01-02"}`, `{"id":"2"}`} {
		for _, mode := range []string{"--dry-run", "--merge"} {
			s.load(0, night, "--key f/{id} --format json --type deleted=date --prefix f/1 "+mode)
		}
	}
	require.Contains(t, s.load(0, "id,n\n1,2\nTotal,2\n", "--key y/{id} --format csv --dry-run"), "row of totals")
	require.Contains(t, s.load(0, "id,year\n1,'99\n", "--key y/{id}"), "kept a leading apostrophe")
	require.Contains(t, s.load(cli.ExitUsage, `{"id":1}`, "--key g/{id} --sync --yes"), "--expect-rows")
	for _, last := range []string{"a", `"a,b"`} {
		require.Contains(t, s.load(cli.ExitUsage, "id,text\n1,"+last, "--key g/{id} --format csv --sync --yes --expect-rows 1"), "no line ending")
	}
}
