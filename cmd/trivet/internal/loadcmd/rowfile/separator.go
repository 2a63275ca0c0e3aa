package rowfile

import (
	"bufio"
	"bytes"
	"fmt"
)

// settleSeparator chooses the separator of a CSV file without a header: the one that yields the most valid rows
// at the start of the file. The argument first is the separator that fits the first row. settleSeparator fails
// if two separators tie for the most valid rows, or if first yields valid rows but another separator yields
// more.
func settleSeparator(head []byte, first byte, o Options) (byte, error) {
	if len(head) == lookaheadBytes {
		head = head[:bytes.LastIndexAny(head, "\r\n")+1]
	}
	o.Recognized = nil
	best, rival, most, firstFits := first, byte(0), 0, false
	for _, o.Separator = range []byte(",;|") {
		valid := 0
		// Ignore the error: it only ends the count of valid rows.
		_ = readCSV(bufio.NewReader(bytes.NewReader(head)), head, false, &o, func(row Row) error {
			if row.Err == nil {
				valid++
			}
			return nil
		}, func(int, string) {})
		firstFits = firstFits || o.Separator == first && valid > 0
		if valid > most {
			best, rival, most = o.Separator, 0, valid
		} else if valid == most && valid > 0 {
			rival = o.Separator
		}
	}
	if best != first && firstFits {
		rival = first
	}
	if rival != 0 {
		return 0, fmt.Errorf("the file has no header, and its rows fit two separators: use --separator %q or --separator %q", best, rival)
	}
	return best, nil
}
