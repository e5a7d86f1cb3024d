package rtspclient

import (
	"strconv"
	"sync"
	"sync/atomic"

	"weir/proxy/wire"
)

// A request is one that waits for its answer.
type request struct {
	method string
	answer chan *wire.Response // buffered: who waited may have left
}

// requests are those that wait.
type requests struct {
	cseq atomic.Int64 // of the latest

	mu      sync.Mutex
	waiting map[int]request // by CSeq
}

// add makes a request wait, until it is forgotten.
func (r *requests) add(method string) (cseq int, answer <-chan *wire.Response) {
	cseq = int(r.cseq.Add(1))
	p := request{method, make(chan *wire.Response, 1)}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waiting[cseq] = p
	return cseq, p.answer
}

func (r *requests) forget(cseq int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.waiting, cseq)
}

// claim takes the request that an answer belongs to. Some servers forget CSeq
// when they refuse; that is no riddle while one request waits.
func (r *requests) claim(cseq string) (request, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n, err := strconv.Atoi(cseq)
	if cseq == "" && len(r.waiting) == 1 {
		for n = range r.waiting {
			err = nil
		}
	}
	p, ok := r.waiting[n]
	if err != nil || !ok {
		return request{}, false
	}
	delete(r.waiting, n)
	return p, true
}
