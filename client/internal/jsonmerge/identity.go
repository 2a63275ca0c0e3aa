package jsonmerge

import (
	"strconv"
	"strings"
)

// An element that was moved and modified, as when a list is reordered and renumbered, looks like one that
// was modified in place. The values that it shares with each new element tell which is more likely.

// leaf is a scalar within an element.
type leaf struct{ path, value string }

type leaves map[leaf]bool

func leavesOf(element []byte) leaves {
	l := leaves{}
	l.add("", element)
	return l
}

func (l leaves) add(path string, value []byte) {
	if value[0] != '{' && value[0] != '[' {
		l[leaf{path, string(value)}] = true
		return
	}
	for _, c := range children(value) {
		l.add(path+"/"+strings.ToLower(c.name), c.value)
	}
}

func (l leaf) isID() bool { return l.path == "/id" || l.path == "/_id" || l.path == "/uuid" }

// isState reports whether the leaf has a value that usually passes from one element to another, such as "active".
func (l leaf) isState() bool { return l.path == "/state" || l.path == "/status" }

// The weights of leaves. Each outweighs 63 of the next.
const (
	weightID = 1 << (24 - 6*iota)
	weightText
	weightPositionalID
	weightNumber
	weightOther
)

// weight says how well a leaf identifies the element at a position.
func (l leaf) weight(position int) int {
	positional := l.value == strconv.Itoa(position) || l.value == strconv.Itoa(position+1)
	switch {
	case l.value == "true", l.value == "false", l.value == "null", l.value == `""`, l.value == "0" && !positional:
		return weightOther
	case l.isID() && positional, l.isState() && l.value[0] == '"':
		return weightPositionalID
	case l.isID():
		return weightID
	case l.value[0] == '"':
		return weightText
	case positional:
		return weightOther
	}
	return weightNumber
}

// weightBeyond sums the leaves of the element at a position that are in a but not in b.
func (l leaves) weightBeyond(position int, a, b leaves) (sum int) {
	for x := range l {
		if a[x] && !b[x] {
			sum += x.weight(position)
		}
	}
	return sum
}

// maxHolders is the number of elements beyond which a value identifies none. It keeps the work linear.
const maxHolders = 8

// modifiedInPlace returns those of the changed positions that still have the same element. It returns none
// if any old element resembles a new one elsewhere at least as much as its successor.
func modifiedInPlace(before, after []child, changed []int) (same []int) {
	now, holders := map[int]leaves{}, map[leaf][]int{}
	for _, i := range changed {
		now[i] = leavesOf(after[i].value)
		for l := range now[i] {
			holders[l] = append(holders[l], i)
		}
	}
	for _, i := range changed {
		if i >= len(before) {
			break
		}
		was, replaced, compared := leavesOf(before[i].value), false, map[int]bool{}
		for l := range was {
			if now[i][l] {
				continue
			}
			replaced = replaced || l.weight(i) == weightID
			if len(holders[l]) > maxHolders {
				continue
			}
			for _, j := range holders[l] {
				if !compared[j] && was.weightBeyond(i, now[j], now[i]) >= was.weightBeyond(i, now[i], now[j]) {
					return nil
				}
				compared[j] = true
			}
		}
		if !replaced {
			same = append(same, i)
		}
	}
	return same
}
