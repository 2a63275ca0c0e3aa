package raftnode

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"trivet/internal/certs"
	"trivet/internal/trivetpb"
	"trivet/raftnode/internal/memnet"
	"trivet/store"
)

// An operation prepares the cluster, calls begin, and runs until it ends or ctx is done. The fault may make it fail.
var operations = map[string]func(*search, context.Context){
	"snapshot transfer": (*search).transferSnapshot,
	"join":              (*search).joinMember,
	"promotion":         (*search).promote,
	"removal":           (*search).remove,
	"handover":          (*search).handOver,
	"restore":           (*search).restore,
	"level change":      (*search).raiseLevel,
	"securing":          (*search).secure,
	"CA rotation":       (*search).rotateCA,
	"index build":       (*search).buildIndex,
}

// operationNames repeats the operations in which most can go wrong.
var operationNames = []string{
	"snapshot transfer", "snapshot transfer", "snapshot transfer", "join", "join", "promotion", "promotion", "removal", "removal", "handover",
	"restore", "level change", "level change", "level change", "securing", "CA rotation", "CA rotation", "CA rotation", "index build",
}

// underWay announces an operation.
type underWay struct {
	subject string        // the member that it is about
	takes   time.Duration // roughly, without a fault
}

func (r *search) begin(subject string, takes time.Duration) {
	r.loadFaultsUntil.Store(new(time.Now().Add(r.scaled(recoveryTime / 4))))
	r.begun <- underWay{subject, takes}
}

// commits estimates the duration of so many consecutive commits.
func (r *search) commits(count int) time.Duration {
	return time.Duration(count) * (r.latency + 300*time.Microsecond)
}

func (r *search) anyone() *Node { return oneOf(r.rnd, r.up()...) }

// limitLink gives a member a link that carries the load with room to spare, but over which a snapshot takes a while. It
// returns that time.
func (r *search) limitLink(id string) time.Duration {
	rate := r.loadRate() * oneOf(r.rnd, 4, 4, 8, 32)
	r.shape(id, memnet.Shape{Rate: rate})
	return r.commits(10) + time.Duration(r.stateBytes())*time.Second/time.Duration(rate)
}

func (r *search) transferSnapshot(context.Context) {
	behind := oneOf(r.rnd, r.followers()...)
	r.crash(behind.ID())
	r.eventually("the log is compacted", func() bool {
		r.fill("bulk/", bulkKeys, r.valueBytes)
		r.fill("static/", min(4, r.staticBytes/(32<<10)), 32<<10)
		first, err := r.leader().logs.FirstIndex()
		return err == nil && first > behind.raft.LastIndex()+100
	})
	takes := r.limitLink(behind.ID())
	r.start(behind.ID())
	r.begin(behind.ID(), takes)
}

func (r *search) joinMember(ctx context.Context) {
	id := r.ids[slices.IndexFunc(r.ids, func(id string) bool { return !r.isIn(id) })]
	r.wipe(id)
	r.begin(id, oneOf(r.rnd, r.commits(4), r.limitLink(id)))
	if r.letIn(ctx, id, r.anyone(), r.rnd.Intn(3) == 0) != nil {
		return
	}
	r.onMachine(id, func() {
		r.sim.mu.Lock()
		r.members[id].in = true
		r.sim.mu.Unlock()
		if !r.harmOf(id).mayStop {
			r.start(id)
		}
	})
}

func (r *search) promote(ctx context.Context) {
	via, id := r.anyone(), r.in()[r.voters]
	r.begin(id, r.commits(8))
	_, _ = via.PromoteMember(ctx, id)
}

func (r *search) remove(ctx context.Context) {
	via, id := r.anyone(), r.anyone().ID()
	r.setLeaving(id)
	r.begin(id, r.commits(8))
	_, _ = via.RemoveMember(ctx, id)
}

func (r *search) handOver(ctx context.Context) {
	leader := r.leader()
	to := oneOf(r.rnd, leader.otherVoters()...)
	r.begin(to, r.commits(8))
	_ = leader.transferLeadership(ctx, oneOf(r.rnd, to, ""))
}

// propose reports whether a command succeeded.
func propose(ctx context.Context, via *Node, command proto.Message) bool {
	results, err := via.Propose(ctx, []*trivetpb.Command{wrapIn(new(trivetpb.Command), command)})
	return err == nil && results[0].Problem == nil
}

func (r *search) restore(ctx context.Context) {
	r.stopChecked() // the backup has all that these clients were told
	via := r.anyone()
	backup := r.takeBackup(ctx, via)
	r.begin(via.ID(), r.commits(2*(2+len(backup)/backupChunkBytes)))
	uploadBackup(ctx, via, backup, 0)
}

func (r *search) takeBackup(ctx context.Context, via *Node) []byte {
	var view *store.View
	r.eventually("the member has a current state", func() bool {
		_, err := via.AwaitRead(ctx, ReadOptions{})
		if err == nil {
			view, err = via.store.View(0)
		}
		return err == nil
	})
	var file bytes.Buffer
	require.NoError(r.t, view.WriteSnapshot(&file))
	view.Close()
	return file.Bytes()
}

const backupChunkBytes = 128 << 10

// uploadBackup restores a backup, and reports whether that succeeded. unixMicros is for RestoreCommit.
func uploadBackup(ctx context.Context, via *Node, backup []byte, unixMicros uint64) bool {
	const upload = 2 // the load aborts upload 1
	offset := 0
	for data := range slices.Chunk(backup, backupChunkBytes) {
		if !propose(ctx, via, &trivetpb.RestoreChunk{Upload: upload, Offset: uint64(offset), Data: data}) {
			return false
		}
		offset += len(data)
	}
	return propose(ctx, via, &trivetpb.RestoreCommit{Upload: upload, Size: uint64(offset), UnixMicros: unixMicros})
}

func (r *search) raiseLevel(ctx context.Context) {
	via := r.anyone()
	r.begin(via.ID(), r.commits(8))
	_ = via.FinalizeUpgrade(ctx)
}

func (r *search) buildIndex(ctx context.Context) {
	via := r.anyone()
	var documents []*trivetpb.Command
	for i := range 3000 {
		documents = append(documents, put(fmt.Sprint("row/", i), fmt.Sprintf(`{"n":%d}`, i)))
	}
	_, err := via.Propose(ctx, documents)
	require.NoError(r.t, err)
	r.begin(via.ID(), oneOf(r.rnd, r.commits(8), r.commits(100)))
	propose(ctx, via, &trivetpb.IndexSpec{Name: "rows", Prefix: []byte("row/"), Strict: true, Fields: []*trivetpb.IndexField{{Field: "/n", Type: trivetpb.IndexField_DECIMAL}}})
}

func (r *search) secure(ctx context.Context) {
	r.rollingRestart(ctx, func(id string) {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.secured[id] = true
	})
}

// rotateCA gives each member a certificate of a new CA for the key that it has.
func (r *search) rotateCA(ctx context.Context) {
	ca, err := certs.NewAuthority(time.Now())
	require.NoError(r.t, err)
	r.rollingRestart(ctx, func(id string) { r.reissue(ca, id) })
}

func (r *search) reissue(ca *certs.Authority, id string) {
	rotated := r.certs.signedBy(ca, id)
	r.certs.mu.Lock()
	defer r.certs.mu.Unlock()
	r.certs.made[id] = rotated
}

// rollingRestart reconfigures one member after the other, as an operator would: it waits until each is ready again, and goes
// no further once the fault has struck.
func (r *search) rollingRestart(ctx context.Context, reconfigure func(id string)) {
	members := r.in()
	troubled := r.rnd.Intn(len(members))
	for i, id := range members {
		if i == troubled {
			r.begin(id, oneOf(r.rnd, r.commits(20), r.timing.Heartbeat))
		}
		r.onMachine(id, func() {
			select {
			case <-r.struck:
				return
			default:
			}
			stopping, cancel := context.WithTimeout(ctx, r.timing.RPC)
			defer cancel()
			_ = r.node(id).Close(stopping)
			r.crash(id)
			reconfigure(id)
			r.start(id)
		})
		for n := r.node(id); n != nil && len(n.Ready(0)) > 0 && ctx.Err() == nil; n = r.node(id) {
			time.Sleep(20 * time.Millisecond) // virtual
		}
	}
}
