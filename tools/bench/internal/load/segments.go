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

// Segments returns the number of TCP segments with data that the open sockets on these local ports
// have sent and received. On loopback, a segment is one write of up to 64 KiB, so this counts the
// messages of any system in the same way. It runs ss, from iproute2.
func Segments(ctx context.Context, ports []int) (int, error) {
	if len(ports) == 0 {
		return 0, nil
	}
	var filter []string
	for _, port := range ports {
		filter = append(filter, fmt.Sprintf("src 127.0.0.1:%d", port))
	}
	out, err := exec.CommandContext(ctx, "ss", "-tinH", strings.Join(filter, " or ")).Output()
	if err != nil {
		return 0, fmt.Errorf("count peer messages with ss (package iproute2): %w", err)
	}
	total := 0
	for _, match := range dataSegments.FindAllSubmatch(out, -1) {
		n, err := strconv.Atoi(string(match[1]))
		if err != nil {
			return 0, err
		}
		total += n
	}
	return total, nil
}
