package jsonmerge

import (
	"strconv"
	"strings"
)

// An array element that was both moved and modified, as when a list is reordered and renumbered, looks like one
// that was modified in place. This file decides which is more likely, by comparing the values that the old
// element shares with each new element.

// leaf is a scalar value within an array element, with its path.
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

// isState reports whether the leaf is a state or status. Such a value, like "active", often passes from one
// element to another, so it is weak evidence of identity.
func (l leaf) isState() bool { return l.path == "/state" || l.path == "/status" }

// The weights of leaves as evidence of an element's identity, in descending order. Each is 64 times the next.
const (
	weightID = 1 << (24 - 6*iota)
	weightText
	weightPositionalID
	weightNumber
	weightOther
)

// weight returns how strongly the leaf identifies the element at the given position.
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

// weightBeyond returns the total weight of the leaves of l that are in a but not in b. l is the element at the
// given position.
func (l leaves) weightBeyond(position int, a, b leaves) (sum int) {
	for x := range l {
		if a[x] && !b[x] {
			sum += x.weight(position)
		}
	}
	return sum
}

// maxHolders is the number of elements that may share a value before it is ignored as evidence of identity. The
// limit keeps the work linear.
const maxHolders = 8

// modifiedInPlace returns the changed positions at which the element was modified rather than replaced. It
// returns none if any old element resembles a new element at another position at least as much as the new
// element at its own.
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
