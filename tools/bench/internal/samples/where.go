package samples

import (
	"bufio"
	"fmt"
	"io"
	"slices"
	"strings"
)

// A part is what a sample can belong to.
type part struct {
	name string
	// functions are how the names of its functions begin.
	functions []string
	// threads are how the names begin of threads that work for it alone, of which a
	// sample without such a function belongs to it too.
	threads []string
}

// parts are looked at in this order. What is in none of them, as copying, maps or
// decoding, is work of who called it: a sample belongs to the innermost of its functions
// that is in a part. The kernel's system calls are named as on amd64.
var parts = []part{
	{name: "allocation and collection", functions: []string{
		"runtime.mallocgc", "runtime.newobject", "runtime.makeslice", "runtime.growslice", "runtime.gc", "runtime.(*gc", "runtime.scan", "runtime.greyobject",
		"runtime.sweep", "runtime.bgsweep", "runtime.bgscavenge", "runtime.(*sweep", "runtime.(*mspan)", "runtime.(*mheap)", "runtime.(*mcache)", "runtime.(*mcentral)",
		"runtime.(*pageAlloc)", "runtime.markroot", "runtime.wbBuf", "runtime.(*wbBuf)", "runtime.bulkBarrier", "runtime.wbMove", "runtime.madvise",
		"exc_page_fault", "asm_exc_page_fault", "do_user_addr_fault", "handle_mm_fault",
	}},
	{name: "waking goroutines and threads, finding work", functions: []string{
		"runtime.schedule", "runtime.findRunnable", "runtime.stealWork", "runtime.runq", "runtime.ready", "runtime.wakep", "runtime.startm",
		"runtime.stopm", "runtime.handoffp", "runtime.resetspinning", "runtime.note", "runtime.futex", "runtime.park", "runtime.gopark", "runtime.gosched", "runtime.mcall",
		"runtime.execute", "runtime.lock", "runtime.unlock", "runtime.osyield", "runtime.procyield", "runtime.(*timer", "runtime.chan", "runtime.send", "runtime.recv", "runtime.selectgo", "runtime.sema",
		"runtime.entersyscall", "runtime.exitsyscall", "runtime.reentersyscall", "runtime.casgstatus", "runtime.mstart", "runtime.newproc", "runtime.goexit0", "runtime.gdestroy",
		"futex_", "do_futex", "__x64_sys_futex", "__x64_sys_sched_yield",
	}},
	{name: "the runtime's monitor thread", functions: []string{"runtime.sysmon", "runtime.retake"}},
	{name: "disk: writes and syncs", functions: []string{
		"ext4_", "xfs_", "btrfs_", "jbd2_", "kjournald2", "blk_", "bio_", "submit_bio", "virtblk_", "nvme_", "scsi_", "iomap_", "do_fsync", "__x64_sys_fdatasync", "__x64_sys_fsync", "file_write_and_wait", "wb_workfn",
	}, threads: []string{"iou-wrk"}},
	{name: "network: system calls, and who waits for them", functions: []string{
		"tcp_", "__tcp", "ip_", "__ip", "inet_", "sock_", "__sock", "skb_", "sk_", "__sk", "net_rx", "__napi", "netif_", "__netif", "dev_", "__dev", "loopback_", "nf_", "__local_bh_enable_ip", "ep_", "__ep_", "do_epoll",
		"__x64_sys_epoll", "__x64_sys_sendto", "__x64_sys_recvfrom", "__x64_sys_poll", "runtime.netpoll", "internal/runtime/syscall", "internal/poll.", "net.",
	}},
	{name: "`hashicorp/raft`", functions: []string{"github.com/hashicorp/"}},
	{name: "`raftnode`: log, transport, batches, read index", functions: []string{"trivet/raftnode"}},
	{name: "`store`: applies, reads, snapshots", functions: []string{"trivet/store"}},
	{name: "`httpapi`", functions: []string{"trivet/httpapi"}},
	{name: "the Go client", functions: []string{"trivet/client"}},
	{name: "the load generator", functions: []string{"trivet/bench/"}},
}

// rest is what belongs to nobody.
const rest = "the rest"

// Where says what was worked on.
type Where struct {
	// Busy are the samples in which a processor had work, Idle the others.
	Busy, Idle int
	parts      map[string]int // of Busy, by a part's name
}

// read reads what perf script prints: for each sample a line with the thread's name, the
// functions from the innermost on, each with its address, and an empty line.
func read(script io.Reader) (Where, error) {
	w := Where{parts: map[string]int{}}
	known := map[string]string{} // parts by functions
	lines := bufio.NewScanner(script)
	lines.Buffer(nil, 1<<20)
	thread, in := "", ""
	end := func() {
		switch {
		case thread == "":
		// A processor without work is in the task swapper, interrupts aside.
		case in == "" && strings.HasPrefix(thread, "swapper"):
			w.Idle++
		default:
			if in == "" {
				in = partOfThread(thread)
			}
			w.Busy++
			w.parts[in]++
		}
		thread, in = "", ""
	}
	for lines.Scan() {
		line := strings.TrimSpace(lines.Text())
		switch {
		case line == "":
			end()
		case thread == "":
			thread = line
		case in == "":
			_, function, _ := strings.Cut(line, " ")
			name, ok := known[function]
			if !ok {
				name = partOf(function)
				known[function] = name
			}
			in = name
		}
	}
	end()
	return w, lines.Err()
}

// partOf returns the name of a function's part, or "".
func partOf(function string) string {
	for _, p := range parts {
		if beginsWithOne(function, p.functions) {
			return p.name
		}
	}
	return ""
}

// partOfThread returns the name of a thread's part, or rest.
func partOfThread(thread string) string {
	for _, p := range parts {
		if beginsWithOne(thread, p.threads) {
			return p.name
		}
	}
	return rest
}

func beginsWithOne(name string, beginnings []string) bool {
	return slices.ContainsFunc(beginnings, func(b string) bool { return strings.HasPrefix(name, b) })
}

// Column is of a closed loop, with a Where for each way to call.
type Column struct {
	Title string
	Ways  []Where
}

// Table is the share of each part, in per cent of the samples that were not idle.
func Table(columns []Column) string {
	var b strings.Builder
	b.WriteString("| |")
	for _, c := range columns {
		fmt.Fprintf(&b, " %s |", c.Title)
	}
	b.WriteString("\n| --- |" + strings.Repeat(" ---: |", len(columns)) + "\n")
	line := func(name string, share func(Where) (n, all int)) {
		fmt.Fprintf(&b, "| %s |", name)
		for _, c := range columns {
			var cell []string
			for _, w := range c.Ways {
				n, all := share(w)
				cell = append(cell, fmt.Sprintf("%.0f", 100*float64(n)/float64(max(all, 1))))
			}
			fmt.Fprintf(&b, " %s |", strings.Join(cell, ", "))
		}
		b.WriteString("\n")
	}
	for _, p := range parts {
		line(p.name, func(w Where) (int, int) { return w.parts[p.name], w.Busy })
	}
	line(rest, func(w Where) (int, int) { return w.parts[rest], w.Busy })
	line("the cores were busy", func(w Where) (int, int) { return w.Busy, w.Busy + w.Idle })
	return b.String()
}
