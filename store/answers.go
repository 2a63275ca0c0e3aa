package store

import (
	"slices"
	"sort"

	"trivet/trivetpb"
)

// answers is the remembered answers of a session by seq, in pages. Seqs mostly come in order, and
// are acknowledged in order. So answers are mostly added to the last page and removed from the
// first. Other orders and gaps are possible, and cost up to a page for each answer. Pages are
// sorted by number, and none is empty.
type answers struct {
	pages []*answerPage
	count uint32
	// bytes is the size of the answers as their limit counts it, sum their part of the state's sum
	// of hashes.
	bytes, sum uint64
}

const pageAnswers = 16

// answerPage has the answers to pageAnswers seqs, from number*pageAnswers on.
type answerPage struct {
	number     uint64
	generation uint64
	used       int
	of         [pageAnswers]answer
	// text has the plain answers, encoded. Bytes that a View can see never change: only a page that
	// belongs to the writer is appended to or emptied.
	text []byte
	next *answerPage // in the list of free pages
}

// answer is one result, or where a plain one is in the page's text. The zero value is for none.
//
// Every member remembers the answer to every write of a client with a session. As messages, the
// answer to a put is three allocations, and that to a txn with two puts nine, which was most of
// what applying them allocated. Encoded, they take ten bytes and thirty.
type answer struct {
	result   *trivetpb.Result
	at, size uint16 // in the page's text; size is 0 if it is not there
	bytes    uint64
}

// longestText is the longest answer that is kept as text, so that the offsets of a whole page fit
// into answer.at. It also decides the charge of idempotency keys (keyed.go), and so must never change.
const longestText = 1 << 10

// textOf returns a result as text; nil if it is not kept as text. It is valid until the next call, which uses its memory again. The limits
// of a txn bound that memory.
func (st *state) textOf(r *trivetpb.Result) []byte {
	text, plain := r.AppendPlain(st.answerText[:0])
	if st.answerText = text; !plain || len(text) > longestText {
		return nil
	}
	return text
}

// answer returns the i-th answer of the page, nil if there is none.
func (p *answerPage) answer(i uint64) *trivetpb.Result {
	a := &p.of[i]
	if a.size == 0 {
		return a.result
	}
	r := &trivetpb.Result{}
	if err := r.UnmarshalVT(p.text[a.at : a.at+a.size]); err != nil {
		panic(err) // cannot happen: textOf has encoded it
	}
	return r
}

// put remembers a result as the i-th answer, which must be free. text is from textOf.
func (p *answerPage) put(i uint64, r *trivetpb.Result, bytes uint64, text []byte) {
	a := &p.of[i]
	a.bytes = bytes
	if text == nil {
		a.result = r
		return
	}
	a.at, a.size = uint16(len(p.text)), uint16(len(text))
	p.text = append(p.text, text...)
}

// The size of an answer, as its limit counts it, depends only on what a snapshot contains of it. So
// it is the same after a restore: commands that are refused because there is no room are part of
// the state. The overhead is about what a small answer takes in memory beside its content. These
// are part of the state machine and must never change.
const (
	answerOverheadBytes = 192
	// smallAnswerBytes stands for the content of the answer to a put without prev or to an add.
	// Every plain write has one, and need not be measured.
	smallAnswerBytes = 32
)

// answerBytes returns the size of an answer. For a problem it counts only the key or lock owner that
// it names: the text depends on the version that writes it, and members of two versions must count
// the same.
func answerBytes(r *trivetpb.Result) uint64 {
	if r.Problem != nil {
		return answerOverheadBytes + uint64(len(r.Problem.GetHolder().GetOwner())+len(r.Problem.Key))
	}
	return answerBytesWithDetail(r)
}

// answerBytesWithDetail is answerBytes below levelDetailUncounted. There the text of a problem is
// part of the state, so those texts must never change (TestProblemTextsOfTheFirstLevelsStay).
func answerBytesWithDetail(r *trivetpb.Result) uint64 {
	if r.Problem == nil {
		switch o := r.Result.(type) {
		case *trivetpb.Result_Put:
			if o.Put.Prev == nil {
				return answerOverheadBytes + smallAnswerBytes
			}
		case *trivetpb.Result_Add:
			return answerOverheadBytes + smallAnswerBytes
		}
	}
	return answerOverheadBytes + uint64(r.SizeVT())
}

// countOf returns the size of an answer at the state's level.
func (st *state) countOf(r *trivetpb.Result) uint64 {
	if st.settings.Level < levelDetailUncounted {
		return answerBytesWithDetail(r)
	}
	return answerBytes(r)
}

// countOfText is countOf for an answer whose text is known: that of a txn is not measured again.
func (st *state) countOfText(r *trivetpb.Result, text []byte) uint64 {
	if text != nil && r.GetTxn() != nil {
		return answerOverheadBytes + uint64(len(text))
	}
	return st.countOf(r)
}

// answerHash covers which answer is remembered and its size, but not its content: that follows from
// the entries, as the items do, which are hashed.
func answerHash(session, seq, bytes uint64) uint64 {
	return scramble(scramble(session^hashAnswer<<idBits) + seq*goldenRatio ^ bytes)
}

// find returns the answer to the seq, nil if there is none.
func (s *answers) find(seq uint64) *trivetpb.Result {
	i := s.page(seq / pageAnswers)
	if i == len(s.pages) || s.pages[i].number != seq/pageAnswers {
		return nil
	}
	return s.pages[i].answer(seq % pageAnswers)
}

// page returns the index of the first page whose number is at least number.
func (s *answers) page(number uint64) int {
	n := len(s.pages)
	switch {
	case n == 0 || s.pages[n-1].number < number:
		return n
	case s.pages[n-1].number == number:
		return n - 1
	}
	return sort.Search(n, func(i int) bool { return s.pages[i].number >= number })
}

// addAnswer remembers the answer to a seq that has none; text is from textOf. The session must belong to the writer.
func (st *state) addAnswer(s *session, seq uint64, r *trivetpb.Result, bytes uint64, text []byte) {
	number := seq / pageAnswers
	i := s.page(number)
	switch {
	case i == len(s.pages):
		s.pages = append(s.pages, st.newPage(number))
	case s.pages[i].number != number:
		s.pages = append(s.pages, nil)
		copy(s.pages[i+1:], s.pages[i:])
		s.pages[i] = st.newPage(number)
	default:
		st.ownPage(&s.pages[i])
	}
	p := s.pages[i]
	p.put(seq%pageAnswers, r, bytes, text)
	p.used++
	s.count++
	s.bytes += bytes
	hash := answerHash(s.id, seq, bytes)
	s.sum += hash
	st.countAnswers(s, 1, bytes, hash)
}

// forget sets the session's ack, which must be greater than the present one, and drops the answers
// up to it. The session must belong to the writer.
func (st *state) forget(s *session, ack uint64) {
	next := s.ack + 1 // earlier ones are already gone
	s.ack = ack
	var count int
	var bytes, sum uint64
	for len(s.pages) > 0 && s.pages[0].number <= ack/pageAnswers {
		st.ownPage(&s.pages[0])
		p := s.pages[0]
		first := p.number * pageAnswers
		for i := max(next, first) - first; i < pageAnswers && first+i <= ack; i++ {
			if a := &p.of[i]; *a != (answer{}) {
				count++
				bytes += a.bytes
				sum += answerHash(s.id, first+i, a.bytes)
				*a = answer{}
				p.used--
			}
		}
		if p.used > 0 {
			break
		}
		s.pages[0] = nil // the array would keep the page alive
		s.pages = s.pages[1:]
		st.freePage(p)
	}
	s.count -= uint32(count)
	s.bytes -= bytes
	s.sum -= sum
	st.countAnswers(s, -count, -bytes, -sum)
}

// ownPage replaces the page by a copy if a View may have it.
func (st *state) ownPage(p **answerPage) {
	if (*p).generation == st.generation {
		return
	}
	c := **p
	c.text = slices.Clone(c.text)
	c.generation = st.generation
	*p = &c
}

// newPage returns an empty page that belongs to the writer.
func (st *state) newPage(number uint64) *answerPage {
	p := st.freePages
	if p == nil {
		return &answerPage{number: number, generation: st.generation}
	}
	st.freePages, p.next = p.next, nil
	st.freeCount--
	p.number, p.generation = number, st.generation
	return p
}

// maxFreePages is the number of pages for the full window of a node's session.
const maxFreePages = 4096

// maxFreeText is the longest text that a free page keeps: enough for sixteen answers to small txns.
const maxFreeText = 512

// freePage keeps an empty page of the writer for newPage.
func (st *state) freePage(p *answerPage) {
	if p.text = p.text[:0]; cap(p.text) > maxFreeText {
		p.text = nil
	}
	if st.freeCount < maxFreePages {
		p.next, st.freePages = st.freePages, p
		st.freeCount++
	}
}

// keepAnswer returns a copy of the result to remember, if it is not kept as text. It must be a
// copy. The results of an entry share arrays: keeping one would keep all, a hundred kilobytes for
// an idle session's last answer; and Reuse gives the memory to the next entry.
func keepAnswer(r *trivetpb.Result) *trivetpb.Result {
	kept := new(trivetpb.Result)
	copyAnswer(kept, r, new(slab[putAnswer]), 1)
	return kept
}

// copyAnswer copies a result, after which up to left-1 more are copied. Those of a txn's operations lie together: thousands of small
// messages would share pages with the keys that the txn has made, and leave holes in them when they are forgotten.
func copyAnswer(kept, r *trivetpb.Result, puts *slab[putAnswer], left int) {
	kept.Revision, kept.Problem, kept.Result = r.Revision, r.Problem, r.Result
	switch o := r.Result.(type) {
	case *trivetpb.Result_Put:
		put := puts.next(left)
		put.put.Version, put.put.Created, put.put.Prev = o.Put.Version, o.Put.Created, o.Put.Prev
		put.oneof.Put, kept.Result = &put.put, &put.oneof
	case *trivetpb.Result_Add:
		kept.Result = &trivetpb.Result_Add{Add: &trivetpb.AddResult{Value: o.Add.Value}}
	case *trivetpb.Result_Txn:
		n := len(o.Txn.Results)
		each, results := make([]trivetpb.Result, n), make([]*trivetpb.Result, n)
		for i, r := range o.Txn.Results {
			results[i] = &each[i]
			copyAnswer(results[i], r, puts, n-i)
		}
		kept.Result = &trivetpb.Result_Txn{Txn: &trivetpb.TxnResult{Succeeded: o.Txn.Succeeded, Results: results}}
	}
}
