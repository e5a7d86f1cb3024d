// Package capacity holds an origin to its agent's -capacity, however many edges connect to it at once.
//
// An agent's report is a second old, so it cannot do that alone. Shares of the free places could, but would leave the
// places of idle edges unused. An edge therefore asks the agent before each dial, with two control requests of the
// cluster:
//
//	PUT /dials/ID      204 reserves a place; 503 means that the origin is full
//	DELETE /dials/ID   the dial has ended
//
// From then on the agent's count of connections stands for the place, so an edge that crashes leaks none.
package capacity

import (
	"maps"
	"net/http"
	"sync"
	"time"
)

// Prefix begins the path of each request to a Ledger.
const Prefix = "/dials/"

const (
	// dialTTL is how long a place stays reserved for a dial whose end is never reported.
	dialTTL = 10 * time.Second
	// countTTL is how long places are given out by one count of the connections.
	countTTL = time.Second
)

// A Ledger is the agent's side. It is safe for concurrent use.
type Ledger struct {
	capacity int
	count    func() (int, error)

	mu        sync.Mutex           // held during count, which does not block, so that no dial ends unseen
	used      int                  // connections, and dials that have none yet
	dials     map[string]time.Time // in progress, by ID, with their start; at most capacity
	countedAt time.Time
}

// NewLedger returns a ledger for an origin whose connections count returns.
func NewLedger(capacity int, count func() (int, error)) *Ledger {
	return &Ledger{capacity: capacity, count: count, dials: map[string]time.Time{}}
}

// ServeHTTP implements [http.Handler].
func (l *Ledger) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch r.Method {
	case http.MethodPut:
		w.WriteHeader(l.reserve(r.URL.Path))
	case http.MethodDelete:
		l.endDial(r.URL.Path)
		w.WriteHeader(http.StatusNoContent)
	default:
		w.WriteHeader(http.StatusMethodNotAllowed)
	}
}

// reserve refuses a dial only by a count that has begun after the request, since a viewer may just have left.
func (l *Ledger) reserve(id string) (status int) {
	arrived := time.Now()
	l.mu.Lock()
	defer l.mu.Unlock()
	mayHaveRoom := l.used >= l.capacity && !l.countedAt.After(arrived)
	if mayHaveRoom || time.Since(l.countedAt) > countTTL {
		if l.recount() != nil {
			return http.StatusInternalServerError
		}
	}
	if l.used >= l.capacity {
		return http.StatusServiceUnavailable
	}
	l.used++
	l.dials[id] = arrived
	return http.StatusNoContent
}

// recount corrects l.used for connections that have closed, or were opened without asking. l.mu must be held.
func (l *Ledger) recount() error {
	now := time.Now()
	n, err := l.count()
	if err != nil {
		return err
	}
	maps.DeleteFunc(l.dials, func(_ string, began time.Time) bool { return now.Sub(began) > dialTTL })
	l.used = min(max(l.used, n), n+len(l.dials)) // each dial in progress may or may not be among the n
	l.countedAt = now
	return nil
}

func (l *Ledger) endDial(id string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.dials, id)
}
