package front

import (
	"errors"
	"net/http"
	"os"

	"weir/proxy"
	"weir/proxy/format/cachecontrol"
	"weir/proxy/monitor/outcome"
)

// beginRecord starts the empty record rec for the request of x.viewer.
func (f *Front) beginRecord(rec *outcome.Record, x *exchange) {
	h, v := &x.header, x.viewer
	rec.Start = x.start
	rec.Viewer, rec.Method = v, v.Method
	rec.Referer = h.get(refererField)
	rec.CMCDSession, rec.CMCDStatus = h.get(cmcdSessionField), h.get(cmcdStatusField)
	if v.Peer || x.isFromProxy {
		rec.ID = outcome.NewID(h.get(requestIDField))
	} else {
		rec.ID = outcome.NewID("")
	}
}

// beginTracedRecord starts the record of a request that is no hit.
func (f *Front) beginTracedRecord(r *http.Request, x *exchange) *outcome.Record {
	rec := &outcome.Record{Protocol: r.Proto}
	f.beginRecord(rec, x)
	if f.outcomes != nil {
		rec.Trace = outcome.NewTrace(rec.ID, r.Header)
	}
	if !x.viewer.Peer && !cachecontrol.IsFromLowerTier(r.Header) { // these have admitted their viewers themselves
		f.noteUntrustedProxy(x)
	}
	return rec
}

// noteUntrustedProxy reports a request that names a client, but does not come from a trusted proxy.
func (f *Front) noteUntrustedProxy(x *exchange) {
	h := &x.header
	namesClient := h.get(forwardedForField) != "" || h.get(forwardedField) != ""
	if namesClient && !x.isFromProxy {
		client := f.addrFromHeader(f.addrHeader(x.remote, h), x.remote, h)
		f.outcomes.NoteUntrustedProxy(x.remote.Addr(), client.Addr())
	}
}

// errShortFile means that the file of a proxy.FastResponse has ended before its Content-Length.
var errShortFile = errors.New("the file is shorter than the response")

// reasonOfWriteError returns why a response could not be written to its end.
func reasonOfWriteError(err error) proxy.Reason {
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return outcome.SlowClient
	case errors.Is(err, errShortFile):
		return outcome.Truncated
	}
	return outcome.Closed
}
