package load

import (
	"fmt"
	"os"
	"strings"
)

// MemoryMiB returns the total proportional set size of the processes, which counts shared pages once.
func MemoryMiB(pids []int) (float64, error) {
	total := 0.0
	for _, pid := range pids {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid))
		if exited(err) {
			continue
		} else if err != nil {
			return 0, err
		}
		_, rest, _ := strings.Cut(string(text), "\nPss:")
		var kib float64
		if _, err := fmt.Sscan(rest, &kib); err != nil {
			return 0, fmt.Errorf("read the memory of process %d: %w", pid, err)
		}
		total += kib / 1024
	}
	return total, nil
}
