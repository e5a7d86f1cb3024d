package h2

import "sync"

// maxIdleWorkers bounds the goroutines that wait for a request. Each LL-HLS part ends the blocked requests of all its
// viewers at once, and their next ones follow. With 64, growing the stacks of new workers took 1.7% of the CPU time.
const maxIdleWorkers = 256

// A workerPool runs handlers on goroutines that it reuses. Their stacks have grown already, and the one that has run
// last is still in the CPU's caches.
type workerPool struct {
	running sync.WaitGroup // also counts the goroutines that write

	mu       sync.Mutex // acquired after conn.mu
	idle     []chan *Stream
	isClosed bool
}

func (p *workerPool) start(s *Stream) {
	p.mu.Lock()
	defer p.mu.Unlock()
	last := len(p.idle) - 1
	if last < 0 {
		p.running.Go(func() { p.work(s) })
		return
	}
	p.idle[last] <- s
	p.idle = p.idle[:last]
}

func (p *workerPool) work(s *Stream) {
	next := make(chan *Stream, 1)
	for s != nil {
		s.serve()
		if !p.park(next) {
			return
		}
		s = <-next
	}
}

// park offers a worker for another request, and reports whether it is wanted.
func (p *workerPool) park(next chan *Stream) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.isClosed || len(p.idle) == maxIdleWorkers {
		return false
	}
	p.idle = append(p.idle, next)
	return true
}

// close ends the idle workers, and waits for the others.
func (p *workerPool) close() {
	p.mu.Lock()
	for _, next := range p.idle {
		close(next)
	}
	p.idle, p.isClosed = nil, true
	p.mu.Unlock()
	p.running.Wait()
}
