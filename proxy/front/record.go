package front

import (
	"errors"
	"net/http"
	"net/netip"
	"os"
	"sync"
	"time"

	"weir/proxy"
	"weir/proxy/cachecontrol"
	"weir/proxy/outcome"
)

// newRecord starts the record of an HTTP request that v has sent through remote, the other end of the connection.
func (f *Front) newRecord(v *proxy.Viewer, remote netip.Addr, header func(name string) string) outcome.Record {
	rec := outcome.Record{
		Viewer: v, Method: v.Method, Referer: header("Referer"),
		CMCDSession: header(outcome.CMCDSessionHeader), CMCDStatus: header(outcome.CMCDStatusHeader),
	}
	if v.Peer || f.cfg.Forwarded.contains(remote) {
		rec.ID = outcome.NewID(header(outcome.IDHeader))
	} else {
		rec.ID = outcome.NewID("")
	}
	return rec
}

// noteUntrustedProxy reports a request that names a client, but does not come from a trusted proxy.
func (f *Front) noteUntrustedProxy(remote netip.AddrPort, header func(name string) string) {
	namesClient := header(xForwardedFor) != "" || header(forwarded) != ""
	if namesClient && !f.cfg.Forwarded.contains(remote.Addr()) {
		client := f.addrFromHeader(f.addrHeader(remote, header), remote, header)
		f.outcomes.NoteUntrustedProxy(remote.Addr(), client.Addr())
	}
}

// beginRecord starts the record of a request that is no fast-path hit.
func (f *Front) beginRecord(r *http.Request, v *proxy.Viewer, start time.Time) *outcome.Record {
	remote := remoteAddr(r)
	rec := f.newRecord(v, remote.Addr(), headerGetter(r))
	rec.Start, rec.Protocol = start, r.Proto
	if f.outcomes != nil {
		rec.Trace = outcome.NewTrace(rec.ID, r.Header)
	}
	if !v.Peer && !cachecontrol.IsFromLowerTier(r.Header) { // these have admitted their viewers themselves
		f.noteUntrustedProxy(remote, headerGetter(r))
	}
	return &rec
}

// hitRecords holds the records of fast-path responses, since new memory is not in the CPU's caches.
var hitRecords = sync.Pool{New: func() any { return new(outcome.Record) }}

func (c *fastPathConn) beginRecord(r *fastPathRequest, v *proxy.Viewer, start time.Time) *outcome.Record {
	rec := hitRecords.Get().(*outcome.Record)
	*rec = c.f.newRecord(v, c.addr.Addr(), r.get)
	rec.Start, rec.Protocol = start, "HTTP/1.1"
	c.f.noteUntrustedProxy(c.addr, r.get)
	return rec
}

func (c *fastPathConn) endRecord(rec *outcome.Record) {
	c.f.outcomes.Add(rec)
	hitRecords.Put(rec)
}

// reasonOfWriteError returns why a response has ended early on the client's side.
func reasonOfWriteError(err error) proxy.Reason {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return outcome.SlowClient
	}
	return outcome.Closed
}
