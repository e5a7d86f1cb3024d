package rtsp

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"testing"

	"weir/proxy"
	"weir/proxy/format/wire"
	"weir/proxy/protocol/rtspclient"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live"
	"weir/splitter/internal/media/flow"
)

// A keepalive response ends the source if the origin has lost the session or is draining, but not if it only lacks the
// method.
func TestKeepaliveErrorResponses(t *testing.T) {
	f := func(code int, hasAlternative, lost bool) {
		t.Helper()
		s := &pullSource{opt: live.OpenSourceOptions{HasAlternative: func() bool { return hasAlternative }}}
		if err := s.onKeepaliveRefused(&rtspclient.StatusError{Code: code}); (err != nil) != lost {
			t.Errorf("status %d, alternative origin %v: error %v", code, hasAlternative, err)
		}
	}
	f(401, false, true)
	f(454, false, true)
	f(503, false, false)
	f(503, true, true) // draining
	f(501, true, false)
}

func TestClassify(t *testing.T) {
	f := func(err error, want proxy.Reason, isRemote bool) {
		t.Helper()
		e, ok := errors.AsType[*live.SourceError](classify(fmt.Errorf("describe: %w", err)))
		if !ok || e.Reason != want || e.IsStreamOnly != isRemote || !errors.Is(e, err) {
			t.Errorf("classify(%v) = %+v, want %s with IsStreamOnly %v", err, e, want, isRemote)
		}
	}
	for code, want := range map[int]proxy.Reason{
		404: proxy.NotFound, 410: proxy.NotFound, 401: proxy.OriginRefused, 403: proxy.OriginRefused,
		453: proxy.OriginDown, 503: proxy.OriginDown, 500: proxy.OriginBad, 302: proxy.OriginBad,
	} {
		f(&rtspclient.StatusError{Code: code}, want, true)
	}
	f(rtspclient.ErrBye, proxy.OriginDown, true)
	f(rtspclient.ErrBadResponse, proxy.OriginBad, false)
	f(wire.ErrMalformed, proxy.OriginBad, false)
	if _, ok := errors.AsType[*live.SourceError](classify(io.EOF)); ok || classify(nil) != nil {
		t.Error("classify wraps a network error or nil")
	}
}

// The new process of an upgrade may notice the loss of an edge later than the old one, which asks it for the stream.
func TestGOPCacheOfALostEdgeIsSkipped(t *testing.T) {
	for relayed, want := range map[string]string{"edge%20a": flow.StartEdge, "edge%20b": "", "1": ""} {
		near, far := net.Pipe()
		go func() {
			defer far.Close()
			for in := wire.NewReader(bufio.NewReader(far)); ; {
				m, _ := in.Next()
				req, ok := m.(*wire.Request)
				if !ok {
					return
				}
				res := wire.Response{Code: 200, Phrase: "OK", Body: []byte(proxytest.SDPVideoAudio)}
				res.Header.Add("CSeq", req.Header.Get("CSeq"))
				res.Header.Add(relayHeader, relayed)
				far.Write(res.Append(nil))
			}
		}()
		link := &proxy.Link{Conn: near, URL: &url.URL{Scheme: "rtsp", Host: "peer", Path: "/cam"}, Mark: "peer"}
		s, err := Open(t.Context(), link, live.OpenSourceOptions{LostOrigin: "edge a", Timeout: proxytest.Timeout})
		proxytest.Must(t, err)
		if header := s.(*pullSource).header("PLAY"); header.Get(startHeader) != want {
			t.Errorf("a peer that relays %s is asked with %v", relayed, header)
		}
		s.Close()
	}
}
