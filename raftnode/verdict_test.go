package raftnode

import (
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/raftconf"
)

// In these tests, n1 is accused. Its configuration has the voters n1 to n3 and the replica n4, and lacks n9.
// Each member's incarnation equals its ID.
const (
	accusedConfigIndex = 5
	accusedStart       = 100
)

// roundOf returns a complete round of probes.
func roundOf(a *trivetpb.Accusation, responses ...probeResponse) probeRound {
	var conf raft.Configuration
	for _, id := range []string{"n1", "n2", "n3", "n4"} {
		conf.Servers = append(conf.Servers, raft.Server{ID: raft.ServerID(id), Address: raftconf.ServerAddress(id+":1", id, "")})
	}
	conf.Servers[3].Suffrage = raft.Nonvoter
	known := raftconf.Known{Newest: conf, NewestIndex: accusedConfigIndex, Certain: conf, Index: accusedConfigIndex}
	return probeRound{
		accusation: a, self: "n1", start: accusedStart, known: known, responses: responses, complete: true,
		hasAddress: raftconf.HasServer(conf, a.Member),
	}
}

func rollbackSeenBy(id string, start uint64) *trivetpb.Accusation {
	return &trivetpb.Accusation{Member: id, Incarnation: id, Seen: &trivetpb.Progress{Start: start}}
}

func forkSeenBy(id string) *trivetpb.Accusation {
	return &trivetpb.Accusation{Member: id, Incarnation: id, Fork: &trivetpb.Progress{Term: 7, Index: 20}}
}

// responseOf returns a member's response, which shows no evidence unless the changes add some.
func responseOf(id string, changes ...func(*probeResponse)) probeResponse {
	r := probeResponse{id: id, reply: &trivetpb.HelloReply{Incarnation: id, ConfigIndex: accusedConfigIndex, Progress: &trivetpb.Progress{}}}
	for _, change := range changes {
		change(&r)
	}
	return r
}

// documentedResponses returns the first column of the table of verdicts in the design note.
func documentedResponses(t *testing.T) []string {
	note, err := os.ReadFile("../docs/design/recovery.md")
	require.NoError(t, err)
	_, table, found := strings.Cut(string(note), "| Response to a probe | Result |\n| --- | --- |\n")
	require.True(t, found)
	table, _, _ = strings.Cut(table, "\n\n")
	var rows []string
	for line := range strings.Lines(table) {
		rows = append(rows, strings.TrimSpace(strings.Split(line, "|")[1]))
	}
	return rows
}

func TestVerdictFollowsTheTableInTheDesignNote(t *testing.T) {
	var (
		showsRollback = func(r *probeResponse) { r.missing = "a later entry" }
		showsFork     = func(r *probeResponse) { r.fork = errors.New("another history") }
		isCopy        = func(r *probeResponse) { r.isCopy = true }
		otherCluster  = func(r *probeResponse) { r.reply.Code = trivetpb.HelloReply_OTHER_CLUSTER }
		rejects       = func(r *probeResponse) { r.reply.Code = trivetpb.HelloReply_NOT_A_MEMBER }
		noProgress    = func(r *probeResponse) { r.reply.Progress = nil }
		otherDir      = func(r *probeResponse) { r.reply.Incarnation = "other" }
		laterConfig   = func(r *probeResponse) { r.reply.ConfigIndex++ }

		n2, n3, n4         = responseOf("n2"), responseOf("n3"), responseOf("n4")
		rollback, fork     = rollbackSeenBy("n2", accusedStart), forkSeenBy("n2")
		unknownAccuser     = rollbackSeenBy("n9", accusedStart)
		replacementAccuser = &trivetpb.Accusation{Member: "n2", Incarnation: "other", Seen: rollback.Seen}
	)
	incomplete := func(p probeRound) probeRound {
		p.complete = false
		return p
	}
	soleVoter := func(p probeRound) probeRound {
		p.known.Newest.Servers = slices.Delete(p.known.Newest.Servers, 1, 3)
		return p
	}
	type example struct {
		round probeRound
		want  finding
		by    string // the member whose evidence confirms the accusation
	}
	table := map[string]map[string]example{
		"Any member shows evidence of a rollback": {
			"the accuser":               {roundOf(rollback, responseOf("n2", showsRollback)), findingRolledBack, "n2"},
			"another voter":             {roundOf(rollback, responseOf("n3", showsRollback), n2), findingRolledBack, "n3"},
			"a replica, after voters":   {roundOf(forkSeenBy("n9"), n2, n3, responseOf("n4", showsRollback)), findingRolledBack, "n4"},
			"a member that joined late": {roundOf(rollback, responseOf("n3", otherDir, laterConfig, showsRollback)), findingRolledBack, "n3"},
			"with a fork":               {roundOf(fork, responseOf("n2", showsRollback, showsFork)), findingRolledBack, "n2"},
			"with a refusal":            {roundOf(rollback, responseOf("n2", showsRollback, rejects)), findingRolledBack, "n2"},
			"before the others respond": {incomplete(roundOf(rollback, responseOf("n3", showsRollback))), findingRolledBack, "n3"},
		},
		"The accusation is of a fork, and the accuser or any voter shows one": {
			"the accuser":               {roundOf(fork, responseOf("n2", showsFork)), findingForked, "n2"},
			"an accusing replica":       {roundOf(forkSeenBy("n4"), responseOf("n4", showsFork)), findingForked, "n4"},
			"another voter":             {roundOf(fork, responseOf("n3", showsFork)), findingForked, "n3"},
			"before the others respond": {incomplete(roundOf(fork, responseOf("n3", showsFork))), findingForked, "n3"},
		},
		"The accuser shows neither": {
			"a rollback":                {roundOf(rollback, n2), findingRefuted, ""},
			"a fork":                    {roundOf(fork, n2), findingRefuted, ""},
			"a replica":                 {roundOf(rollbackSeenBy("n4", accusedStart), n4), findingRefuted, ""},
			"a member's replacement":    {roundOf(replacementAccuser, responseOf("n2", otherDir, laterConfig)), findingRefuted, ""},
			"before the others respond": {incomplete(roundOf(rollback, n2)), findingRefuted, ""},
		},
		"The accuser is not in the configuration, and all other voters, at least one, respond and know no later configuration": {
			"a fork":            {roundOf(forkSeenBy("n9"), n2, n3), findingRefuted, ""},
			"a later start":     {roundOf(rollbackSeenBy("n9", accusedStart+1), n2, n3), findingRefuted, ""},
			"the current start": {roundOf(unknownAccuser, n2, n3), findingDoubtful, ""},
			"an earlier start":  {roundOf(rollbackSeenBy("n9", accusedStart-1), n2, n3), findingDoubtful, ""},
		},
		"The accuser has no configured address, and there is no other voter, or one knows a later configuration": {
			"no other voter":        {soleVoter(roundOf(unknownAccuser, n4)), findingUnverifiable, ""},
			"a later configuration": {roundOf(unknownAccuser, n2, responseOf("n3", laterConfig)), findingUnverifiable, ""},
			"and a silent voter":    {roundOf(forkSeenBy("n9"), responseOf("n3", laterConfig)), findingUnverifiable, ""},
			"and a refusal":         {roundOf(unknownAccuser, responseOf("n3", laterConfig, rejects)), findingUnverifiable, ""},
		},
		"None of these": {
			"a sole voter's accuser has an address": {soleVoter(roundOf(rollbackSeenBy("n4", accusedStart))), findingOpen, ""},
			"a replacement has an address":          {roundOf(replacementAccuser, responseOf("n3", laterConfig)), findingOpen, ""},
			"a copy knows a later configuration":    {roundOf(unknownAccuser, responseOf("n3", laterConfig, isCopy)), findingOpen, ""},
			"no member responds":                    {roundOf(rollback), findingOpen, ""},
			"all but the accuser respond":           {roundOf(forkSeenBy("n4"), n2, n3), findingOpen, ""},
			"the accuser is a copy":                 {roundOf(rollback, responseOf("n2", isCopy)), findingOpen, ""},
			"a copy shows evidence":                 {roundOf(fork, responseOf("n2", isCopy, showsRollback, showsFork)), findingOpen, ""},
			"another cluster shows evidence":        {roundOf(rollback, responseOf("n2", otherCluster, showsRollback)), findingOpen, ""},
			"a removed directory shows evidence":    {roundOf(rollback, responseOf("n3", otherDir, showsRollback)), findingOpen, ""},
			"the accuser has been replaced":         {roundOf(rollback, responseOf("n2", otherDir, laterConfig)), findingOpen, ""},
			"the accuser rejects the member":        {roundOf(rollback, responseOf("n2", rejects)), findingOpen, ""},
			"the accuser reports no progress":       {roundOf(rollback, responseOf("n2", noProgress)), findingOpen, ""},
			"another replica shows a fork":          {roundOf(fork, responseOf("n4", showsFork)), findingOpen, ""},
			"a fork, but not in the accusation":     {roundOf(rollback, responseOf("n3", showsFork)), findingOpen, ""},
			"unknown accuser, a silent voter":       {roundOf(unknownAccuser, n2, n4), findingOpen, ""},
			"unknown accuser, a voter is a copy":    {roundOf(unknownAccuser, n2, responseOf("n3", isCopy)), findingOpen, ""},
			"unknown accuser, a probe is pending":   {incomplete(roundOf(forkSeenBy("n9"), n2, n3)), findingOpen, ""},
		},
	}
	require.ElementsMatch(t, documentedResponses(t), slices.Collect(maps.Keys(table)))
	for row, examples := range table {
		for name, e := range examples {
			t.Run(row+"/"+name, func(t *testing.T) {
				found, by := e.round.verdict()
				require.Equal(t, e.want, found)
				require.Equal(t, e.by, by.id)
			})
		}
	}
}
