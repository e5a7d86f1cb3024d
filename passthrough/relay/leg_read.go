package relay

import (
	"bufio"
	"context"
	"io"
	"slices"

	"go.uber.org/zap"

	"weir/proxy"
	"weir/proxy/wire"
)

// read serves the origin's side until it ends, and then brings the sessions that
// are left to another origin: what knows of their media is this goroutine's.
func (uc *upstreamConn) run(ctx, connCtx context.Context) {
	defer close(uc.done)
	defer uc.cancelMigration()
	defer uc.fail(errClosed) // has an effect only after a panic
	m, err := uc.readLoop(ctx, connCtx)
	if m != nil {
		uc.teardownForHandover(m)
	}
	uc.fail(err)
	uc.releaseHeld()
	uc.releaseBuffer()
	uc.migrate(ctx, connCtx, m)
}

// serve reads until the connection ends, or the sessions are to leave it: then
// there is a move that has found another.
func (uc *upstreamConn) readLoop(ctx, connCtx context.Context) (*migration, error) {
	for {
		err := uc.readNext()
		if isInterrupt(err) {
			if m := uc.pollHandover(ctx, connCtx); m != nil {
				return m, m.cause
			}
		} else if err != nil {
			return nil, err
		}
	}
}

// next takes what comes next: media in place, or a message.
func (uc *upstreamConn) readNext() error {
	if err := uc.acquireBuffer(); err != nil {
		return err
	}
	b, err := uc.in.Peek(1)
	if err != nil {
		return err
	}
	if b[0] == '$' {
		return uc.forwardFrames()
	}
	var m any
	uc.reader.deferInterrupt(func() { m, err = uc.in.msgs.Next() })
	if isInterrupt(err) { // what has been read of it is lost
		return io.ErrUnexpectedEOF
	} else if err != nil {
		return err
	}
	uc.gotMessage = true
	switch m := m.(type) {
	case *wire.Response:
		uc.handleResponse(m)
	case *wire.Request:
		uc.handleRequest(m)
	case *wire.Frame: // behind a blank line
		uc.forwardFrame(m.Channel, m.Payload)
	}
	return nil
}

// An inbox is a buffer to read into. Legs share a pool of them: one is held from
// when there is something to read until all that has been read is dealt with. It
// is then still in the processor's cache for the next leg.
type readBuffer struct {
	*bufio.Reader
	msgs *wire.Reader
}

func newReadBuffer() any {
	br := bufio.NewReaderSize(nil, readBufferSize)
	return &readBuffer{br, wire.NewLenientReader(br)}
}

// open waits for something to read, and then has a buffer for it.
func (uc *upstreamConn) acquireBuffer() error {
	if uc.in != nil && uc.in.Buffered() > 0 {
		return nil
	}
	uc.releaseBuffer()
	if err := uc.reader.waitReadable(); err != nil {
		return err
	}
	uc.in = uc.relay.readBuffers.Get().(*readBuffer)
	uc.in.Reset(uc.reader)
	uc.in.msgs.Resume(uc.gotMessage)
	return nil
}

// shut gives the buffer back.
func (uc *upstreamConn) releaseBuffer() {
	if uc.in != nil {
		uc.in.Reset(nil)
		uc.relay.readBuffers.Put(uc.in)
		uc.in = nil
	}
}

// response finds the request that an answer is for, by its number, or by its
// place where an origin gives none.
func (uc *upstreamConn) handleResponse(res *wire.Response) {
	if res.Code < 200 { // 100 Continue says nothing
		return
	}
	ex := uc.dequeue(res.Header.Get("CSeq"))
	switch {
	case ex == nil:
		uc.log.Debug("answer to no question", zap.Int("code", res.Code))
	case res.Code == 401 && !ex.authRetried && uc.creds.Learn(res.Header):
		ex.authRetried = true
		if err := uc.send(ex); err != nil {
			uc.complete(ex, exchangeResult{err: err})
		}
	case res.Code == 401 && uc.hasCredentials: // it is the edge that was not let in
		err := &proxy.Refusal{Reason: proxy.OriginRefused}
		if !uc.hasSessions() { // close the connection, so that the next attempt passes the upstream's login backoff
			uc.link.Fail(err)
			uc.fail(errClosed)
		}
		uc.complete(ex, exchangeResult{err: err})
	case uc.holdResponse(ex, res):
	default:
		if uc.hasCredentials && res.Code == 200 && (ex.req.Method == "DESCRIBE" || ex.req.Method == "SETUP") {
			uc.link.Fail(nil) // reports a successful login
		}
		uc.complete(ex, exchangeResult{res: res})
	}
}

// dequeue removes and returns the pending request with the given CSeq, or the oldest one if cseq is empty. It returns
// nil if there is none.
func (uc *upstreamConn) dequeue(cseq string) *exchange {
	uc.mu.Lock()
	defer uc.mu.Unlock()
	uc.responses++
	i := slices.IndexFunc(uc.pending, func(ex *exchange) bool { return cseq == "" || ex.cseq == cseq })
	if i < 0 {
		return nil
	}
	ex := uc.pending[i]
	uc.pending = slices.Delete(uc.pending, i, i+1)
	switch uc.responseTimer.Stop(); {
	case len(uc.pending) > 0:
		uc.responseTimer.Reset(uc.relay.opts.Timeout)
	case uc.drained != nil:
		close(uc.drained)
		uc.drained = nil
	}
	return ex
}

// give brings an outcome to whoever waits for it.
func (uc *upstreamConn) complete(ex *exchange, o exchangeResult) {
	if ex.onResponse != nil && o.err == nil {
		ex.onResponse(o.res)
	}
	switch {
	case ex.done != nil:
		ex.done <- o
		return
	case ex.conn == nil:
		return
	case o.err == nil:
		o.err = uc.finishExchange(ex, o.res)
	}
	if o.err != nil {
		ex.conn.refuse(ex, proxy.Refused(o.err))
	}
}
