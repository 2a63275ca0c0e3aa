package rowfile

import (
	"fmt"
	"regexp"
	"regexp/syntax"
	"slices"
	"unicode/utf8"
)

// A matcher runs a regular expression as a lazily built DFA, which costs one table lookup for each ASCII character.
// Package regexp has no DFA, and would be the largest cost of an export. The expression must begin with ^, and have
// no other assertion but $. A matcher is not safe for concurrent use.
type matcher struct {
	re     *regexp.Regexp
	prog   *syntax.Prog
	start  *matcherState
	states map[string]*matcherState
}

type matcherState struct {
	// waiting lists the instructions that wait for a character or for the end of the text.
	waiting []uint32
	// matches is set if the text matches whatever follows, and matchesAtEnd if it does when nothing follows.
	matches, matchesAtEnd bool
	// next is nil for a character that has not been seen in this state.
	next [utf8.RuneSelf]*matcherState
}

func newMatcher(re *regexp.Regexp) *matcher {
	parsed, _ := syntax.Parse(re.String(), syntax.Perl) // neither step can fail, because regexp has taken both
	prog, _ := syntax.Compile(parsed.Simplify())
	m := &matcher{re: re, prog: prog, states: map[string]*matcherState{}}
	m.start = m.state([]uint32{uint32(prog.Start)}, syntax.EmptyBeginText)
	return m
}

// match returns the same result as [regexp.Regexp.Match].
func (m *matcher) match(text []byte) bool {
	s := m.start
	for _, c := range text {
		switch {
		case s.matches || len(s.waiting) == 0:
			return s.matches
		case c >= utf8.RuneSelf:
			return m.re.Match(text)
		case s.next[c] == nil:
			s.next[c] = m.step(s, rune(c))
		}
		s = s.next[c]
	}
	return s.matchesAtEnd
}

func (m *matcher) step(s *matcherState, c rune) *matcherState {
	var next []uint32
	for _, pc := range s.waiting {
		if inst := &m.prog.Inst[pc]; inst.MatchRune(c) {
			next = append(next, inst.Out)
		}
	}
	return m.state(next, 0)
}

// state returns the state that some instructions lead to, where the assertions in holds are true.
func (m *matcher) state(from []uint32, holds syntax.EmptyOp) *matcherState {
	waiting, matches := m.follow(from, holds)
	_, matchesAtEnd := m.follow(from, holds|syntax.EmptyEndText)
	key := fmt.Sprint(waiting, matches, matchesAtEnd)
	if m.states[key] == nil {
		m.states[key] = &matcherState{waiting: waiting, matches: matches, matchesAtEnd: matchesAtEnd}
	}
	return m.states[key]
}

// follow runs the instructions that consume no character.
func (m *matcher) follow(from []uint32, holds syntax.EmptyOp) (waiting []uint32, matches bool) {
	seen := make([]bool, len(m.prog.Inst))
	for queue := slices.Clone(from); len(queue) > 0; queue = queue[1:] {
		pc := queue[0]
		if seen[pc] {
			continue
		}
		seen[pc] = true
		switch inst := &m.prog.Inst[pc]; {
		case inst.Op == syntax.InstMatch:
			matches = true
		case inst.Op == syntax.InstAlt:
			queue = append(queue, inst.Out, inst.Arg)
		case inst.Op == syntax.InstNop, inst.Op == syntax.InstCapture, inst.Op == syntax.InstEmptyWidth && syntax.EmptyOp(inst.Arg)&^holds == 0:
			queue = append(queue, inst.Out)
		default:
			waiting = append(waiting, pc)
		}
	}
	slices.Sort(waiting)
	return waiting, matches
}
