package hosttune

// In a busy process, the runtime's monitor thread (sysmon) wakes about 10,000 times a second to
// reclaim processors from system calls. A member gains little from that, because it waits for the
// network and, with direct I/O, for the disk without blocking a thread.
//
// The runtime has no setting for the interval, but a thread's timer slack (PR_SET_TIMERSLACK in
// prctl(2)) lets the kernel extend its sleeps. With MonitorSlack, the monitor reclaims a processor
// after up to 8 ms instead of 40 µs, and preempts a goroutine after up to 18 ms instead of 10.
//
// An unprivileged thread can only set its own slack, and the monitor starts before any user code.
// Threads inherit their creator's slack, so the process sets it and re-executes itself. Threads that
// run goroutines must then get the default back, because the scheduler relies on short sleeps.
const (
	// UsualSlack is the kernel's default timer slack, in nanoseconds.
	UsualSlack = 50_000
	// MonitorSlack is the monitor thread's timer slack, in nanoseconds.
	MonitorSlack = 4_000_000
	// SlackIsSet is the environment variable that marks the re-executed process.
	SlackIsSet = "TRIVET_MONITOR_SLACK_IS_SET"
	// SlackSwitch is the environment variable that disables CalmMonitor when set to "off".
	SlackSwitch = "TRIVET_TIMER_SLACK"
)
