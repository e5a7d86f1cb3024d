package passthrough

import (
	"slices"
	"strings"

	"weir/proxy"
	"weir/proxy/format/wire"
)

// maxSavedRequestBytes limits the size of a request that is saved for replay on another origin. A session with a larger
// request cannot fail over.
const maxSavedRequestBytes = 8 << 10

// migrationState is the part of an upstreamConn that supports failover. upstreamConn.mu guards it.
type migrationState struct {
	describeRequest *wire.Request     // the viewer's DESCRIBE; nil if not seen or too large
	originalTracks  *advertisedTracks // tracks as an earlier origin described them; nil before a failover
	viewerDigest    bool              // the viewer has used Digest authentication with the origin

	migrating bool                 // the connection has closed, and the sessions are moving
	parked    []*originTransaction // requests that wait for the migration
	successor *upstreamConn        // connection that took over the sessions
	wake      chan struct{}        // signals a parked request; capacity 1
}

// unsavedHeaders lists the headers that are meaningless when a request is replayed.
var unsavedHeaders = []string{
	"CSeq", "Session", "Transport", "Content-Length", "If-Modified-Since", "If-None-Match", "If-Match",
	"Timestamp", "Date", "Via",
}

// saveRequest returns a copy of req for later replay, or nil if it is too large or has a body.
func saveRequest(req *wire.Request) *wire.Request {
	k := &wire.Request{Method: req.Method, URL: strings.Clone(req.URL)}
	size := len(req.URL) + len(req.Body)
	for _, f := range withoutHeaders(req.Header, unsavedHeaders...) {
		size += len(f.Name) + len(f.Value)
		k.Header.Add(strings.Clone(f.Name), strings.Clone(f.Value))
	}
	if size > maxSavedRequestBytes || len(req.Body) > 0 {
		return nil
	}
	return k
}

// cloneRequest returns a modifiable copy of a saved request.
func cloneRequest(k *wire.Request) *wire.Request {
	return &wire.Request{Method: k.Method, URL: k.URL, Header: slices.Clone(k.Header)}
}

// noteDigest records whether req uses Digest authentication. That prevents failover, because the nonce is valid for one
// origin only. upstreamConn.mu must be held.
func (m *migrationState) noteDigest(req *wire.Request) {
	m.viewerDigest = m.viewerDigest || hasDigest(req.Header, "Authorization")
}

// park queues a request that arrives during a migration and returns true. A TEARDOWN is completed immediately instead.
// If the migration has finished, park returns the connection to the new origin.
func (uc *upstreamConn) park(tx *originTransaction) (next *upstreamConn, parked bool) {
	uc.mu.Lock()
	if !uc.migrating || tx.conn == nil || tx.done != nil {
		defer uc.mu.Unlock()
		return uc.successor, false
	}
	ends := tx.session != nil && tx.req.Method == "TEARDOWN"
	if !ends {
		uc.parked = append(uc.parked, tx)
		proxy.Notify(uc.wake)
	}
	uc.mu.Unlock()
	if ends {
		uc.complete(tx, transactionResult{res: &wire.Response{Code: 200, Phrase: "OK"}})
	}
	return nil, true
}

// requeue puts requests back in uc.parked, the queue for the next origin, after the origin that they were replayed on
// has also failed. The pending requests and the one that could not be sent return from different goroutines, in either
// order.
func (uc *upstreamConn) requeue(back []*originTransaction) {
	uc.mu.Lock()
	if uc.migrating {
		uc.parked, back = append(uc.parked, back...), nil
		slices.SortFunc(uc.parked, func(a, b *originTransaction) int { return a.number - b.number })
	}
	err := uc.err
	uc.mu.Unlock()
	for _, tx := range back {
		uc.complete(tx, transactionResult{err: err})
	}
}

// isMigrating reports whether the sessions are migrating or have migrated.
func (uc *upstreamConn) isMigrating() bool {
	uc.mu.Lock()
	defer uc.mu.Unlock()
	return uc.migrating || uc.successor != nil
}

// idempotentMethods lists the methods that are safe to replay although the old origin may have processed them.
var idempotentMethods = []string{"OPTIONS", "DESCRIBE", "GET_PARAMETER", "SETUP", "PLAY"}

// partitionPending handles the requests that awaited a response when the connection failed. It queues those that can be
// replayed on the next origin. It returns TEARDOWN and PAUSE requests in settled, since closing the connection has the
// same effect, and the rest in fail. uc.mu must be held.
func (uc *upstreamConn) partitionPending(waiting []*originTransaction) (fail, settled []*originTransaction) {
	for _, tx := range waiting {
		switch method := tx.req.Method; {
		case tx.done != nil || tx.conn == nil:
			fail = append(fail, tx)
		case method == "TEARDOWN" && tx.session != nil, method == "PAUSE" && tx.paused:
			settled = append(settled, tx)
		case slices.Contains(idempotentMethods, method), method == "SET_PARAMETER" && len(tx.req.Body) == 0:
			tx.authRetried = false
			uc.parked = append(uc.parked, tx)
			proxy.Notify(uc.wake)
		default:
			fail = append(fail, tx)
		}
	}
	return fail, settled
}
