package load

import (
	"context"
	"fmt"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
)

var dataSegments = regexp.MustCompile(`data_segs_(?:in|out):(\d+)`)

// Segments returns the number of TCP segments with data that each open socket on these local ports
// has sent and received. On loopback, a segment is one write of up to 64 KiB, so this counts the
// messages of any system in the same way. It runs ss, from iproute2.
func Segments(ctx context.Context, ports []int) (map[string]int, error) {
	if len(ports) == 0 {
		return nil, nil
	}
	var filter []string
	for _, port := range ports {
		filter = append(filter, fmt.Sprintf("src 127.0.0.1:%d", port))
	}
	out, err := exec.CommandContext(ctx, "ss", "-tinHO", strings.Join(filter, " or ")).Output()
	if err != nil {
		return nil, fmt.Errorf("count peer messages with ss (package iproute2): %w", err)
	}
	counts := map[string]int{}
	for line := range strings.Lines(string(out)) {
		for _, match := range dataSegments.FindAllStringSubmatch(line, -1) {
			n, err := strconv.Atoi(match[1])
			if err != nil {
				return nil, err
			}
			addresses := strings.Fields(line)[3:5] // after the state and two queue lengths
			counts[strings.Join(addresses, " ")] += n
		}
	}
	return counts, nil
}

// SegmentsBetween returns the increase between two results of Segments. It omits closed sockets.
func SegmentsBetween(before, after map[string]int) (total int) {
	for socket, n := range after {
		total += max(0, n-before[socket])
	}
	return total
}
