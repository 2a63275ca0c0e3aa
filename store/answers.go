package store

import (
	"slices"
	"sort"

	"trivet/trivetpb"
)

// resultCache is the remembered answers of a session by seq, in pages. Seqs mostly come in order, and
// are acknowledged in order. So answers are mostly added to the last page and removed from the
// first. Other orders and gaps are possible, and cost up to a page for each answer. Pages are
// sorted by number, and none is empty.
type resultCache struct {
	pages []*resultPage
	count uint32
	// bytes is the size of the answers as their limit counts it, sum their part of the state's sum
	// of hashes.
	bytes, sum uint64
}

const resultsPerPage = 16

// resultPage has the answers to resultsPerPage seqs, from number*resultsPerPage on.
type resultPage struct {
	number     uint64
	generation uint64
	used       int
	of         [resultsPerPage]cachedResult
	// text has the plain answers, encoded. Bytes that a View can see never change: only a page that
	// belongs to the writer is appended to or emptied.
	text []byte
	next *resultPage // in the list of free pages
}

// cachedResult is one result, or where a plain one is in the page's text. The zero value is for none.
//
// Every member remembers the answer to every write of a client with a session. As messages, the
// answer to a put is three allocations, and that to a txn with two puts nine, which was most of
// what applying them allocated. Encoded, they take ten bytes and thirty.
type cachedResult struct {
	result   *trivetpb.Result
	at, size uint16 // in the page's text; size is 0 if it is not there
	bytes    uint64
}

// maxEncodedBytes is the longest answer that is kept as text, so that the offsets of a whole page fit
// into answer.at. It also decides the charge of idempotency keys (keyed.go), and so must never change.
const maxEncodedBytes = 1 << 10

// encodePlain returns a result as text; nil if it is not kept as text. It is valid until the next call, which uses its memory again. The limits
// of a txn bound that memory.
func (st *state) encodePlain(r *trivetpb.Result) []byte {
	text, plain := r.AppendPlain(st.encodeBuffer[:0])
	if st.encodeBuffer = text; !plain || len(text) > maxEncodedBytes {
		return nil
	}
	return text
}

// cachedResult returns the i-th answer of the page, nil if there is none.
func (p *resultPage) cachedResult(i uint64) *trivetpb.Result {
	a := &p.of[i]
	if a.size == 0 {
		return a.result
	}
	r := &trivetpb.Result{}
	if err := r.UnmarshalVT(p.text[a.at : a.at+a.size]); err != nil {
		panic(err) // cannot happen: encodePlain has encoded it
	}
	return r
}

// put remembers a result as the i-th answer, which must be free. text is from encodePlain.
func (p *resultPage) put(i uint64, r *trivetpb.Result, bytes uint64, text []byte) {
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
	resultOverheadBytes = 192
	// smallResultBytes stands for the content of the answer to a put without prev or to an add.
	// Every plain write has one, and need not be measured.
	smallResultBytes = 32
)

// resultBytes returns the size of an answer. For a problem it counts only the key or lock owner that
// it names: the text depends on the version that writes it, and members of two versions must count
// the same.
func resultBytes(r *trivetpb.Result) uint64 {
	if r.Problem != nil {
		return resultOverheadBytes + uint64(len(r.Problem.GetHolder().GetOwner())+len(r.Problem.Key))
	}
	return resultBytesWithDetail(r)
}

// resultBytesWithDetail is resultBytes below levelDetailUncounted. There the text of a problem is
// part of the state, so those texts must never change (TestEarlyProblemTextsAreUnchanged).
func resultBytesWithDetail(r *trivetpb.Result) uint64 {
	if r.Problem == nil {
		switch o := r.Result.(type) {
		case *trivetpb.Result_Put:
			if o.Put.Prev == nil {
				return resultOverheadBytes + smallResultBytes
			}
		case *trivetpb.Result_Add:
			return resultOverheadBytes + smallResultBytes
		}
	}
	return resultOverheadBytes + uint64(r.SizeVT())
}

// chargeOf returns the size of an answer at the state's level.
func (st *state) chargeOf(r *trivetpb.Result) uint64 {
	if st.settings.Level < levelDetailUncounted {
		return resultBytesWithDetail(r)
	}
	return resultBytes(r)
}

// chargeOfEncoded is chargeOf for an answer whose text is known: that of a txn is not measured again.
func (st *state) chargeOfEncoded(r *trivetpb.Result, text []byte) uint64 {
	if text != nil && r.GetTxn() != nil {
		return resultOverheadBytes + uint64(len(text))
	}
	return st.chargeOf(r)
}

// resultHash covers which answer is remembered and its size, but not its content: that follows from
// the entries, as the items do, which are hashed.
func resultHash(session, seq, bytes uint64) uint64 {
	return scramble(scramble(session^hashResult<<idBits) + seq*goldenRatio ^ bytes)
}

// find returns the answer to the seq, nil if there is none.
func (s *resultCache) find(seq uint64) *trivetpb.Result {
	i := s.page(seq / resultsPerPage)
	if i == len(s.pages) || s.pages[i].number != seq/resultsPerPage {
		return nil
	}
	return s.pages[i].cachedResult(seq % resultsPerPage)
}

// page returns the index of the first page whose number is at least number.
func (s *resultCache) page(number uint64) int {
	n := len(s.pages)
	switch {
	case n == 0 || s.pages[n-1].number < number:
		return n
	case s.pages[n-1].number == number:
		return n - 1
	}
	return sort.Search(n, func(i int) bool { return s.pages[i].number >= number })
}

// addResult remembers the answer to a seq that has none; text is from encodePlain. The session must belong to the writer.
func (st *state) addResult(s *session, seq uint64, r *trivetpb.Result, bytes uint64, text []byte) {
	number := seq / resultsPerPage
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
	p.put(seq%resultsPerPage, r, bytes, text)
	p.used++
	s.count++
	s.bytes += bytes
	hash := resultHash(s.id, seq, bytes)
	s.sum += hash
	st.countResults(s, 1, bytes, hash)
}

// forget sets the session's ack, which must be greater than the present one, and drops the answers
// up to it. The session must belong to the writer.
func (st *state) forget(s *session, ack uint64) {
	next := s.ack + 1 // earlier ones are already gone
	s.ack = ack
	var count int
	var bytes, sum uint64
	for len(s.pages) > 0 && s.pages[0].number <= ack/resultsPerPage {
		st.ownPage(&s.pages[0])
		p := s.pages[0]
		first := p.number * resultsPerPage
		for i := max(next, first) - first; i < resultsPerPage && first+i <= ack; i++ {
			if a := &p.of[i]; *a != (cachedResult{}) {
				count++
				bytes += a.bytes
				sum += resultHash(s.id, first+i, a.bytes)
				*a = cachedResult{}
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
	st.countResults(s, -count, -bytes, -sum)
}

// ownPage replaces the page by a copy if a View may have it.
func (st *state) ownPage(p **resultPage) {
	if (*p).generation == st.generation {
		return
	}
	c := **p
	c.text = slices.Clone(c.text)
	c.generation = st.generation
	*p = &c
}

// newPage returns an empty page that belongs to the writer.
func (st *state) newPage(number uint64) *resultPage {
	p := st.freePages
	if p == nil {
		return &resultPage{number: number, generation: st.generation}
	}
	st.freePages, p.next = p.next, nil
	st.freeCount--
	p.number, p.generation = number, st.generation
	return p
}

// maxFreePages is the number of pages for the full window of a node's session.
const maxFreePages = 4096

// maxFreeBufferBytes is the longest text that a free page keeps: enough for sixteen answers to small txns.
const maxFreeBufferBytes = 512

// freePage keeps an empty page of the writer for newPage.
func (st *state) freePage(p *resultPage) {
	if p.text = p.text[:0]; cap(p.text) > maxFreeBufferBytes {
		p.text = nil
	}
	if st.freeCount < maxFreePages {
		p.next, st.freePages = st.freePages, p
		st.freeCount++
	}
}

// cloneResult returns a copy of the result to remember, if it is not kept as text. It must be a
// copy. The results of an entry share arrays: keeping one would keep all, a hundred kilobytes for
// an idle session's last answer; and Reuse gives the memory to the next entry.
func cloneResult(r *trivetpb.Result) *trivetpb.Result {
	kept := new(trivetpb.Result)
	copyResult(kept, r, new(slab[putMessages]), 1)
	return kept
}

// copyResult copies a result, after which up to left-1 more are copied. Those of a txn's operations lie together: thousands of small
// messages would share pages with the keys that the txn has made, and leave holes in them when they are forgotten.
func copyResult(kept, r *trivetpb.Result, puts *slab[putMessages], left int) {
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
			copyResult(results[i], r, puts, n-i)
		}
		kept.Result = &trivetpb.Result_Txn{Txn: &trivetpb.TxnResult{Succeeded: o.Txn.Succeeded, Results: results}}
	}
}
