package searchtest

import (
	"encoding/json"
	"flag"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"slices"
	"time"

	"weir/admission"
	"weir/proxy"
	"weir/proxy/proxytest"
)

// This file puts admission control in front of the edges of TestEdgeDoesNoHarm.

// slotTTL is -admission.session-timeout, and the time that the gate takes to notice its end.
const slotTTL = 32 * time.Second

// startWithGate starts the edge with a gate in front of a mode. The gate shares the balancer's index.
func (e *edge) startWithGate(m mode) {
	o := admission.Flags(flag.NewFlagSet("", flag.ContinueOnError))
	o.ShedCPU, o.ShedMemory, o.ShedFiles = 0, 0, 0 // they would measure the real machine
	gate, err := admission.New(admission.Config{
		Options: *o, Peers: proxy.Alone, Metrics: e.env.Metrics, Log: e.env.Log, Streams: e.Uplink().Streams,
	})
	proxytest.Must(e.t, err)
	e.gateAPI, e.env.Gate = gate.Routes(gate), gate
	e.start()
	resolver, _ := e.handlers[m].(proxy.Resolver) // the splitter
	e.handlers[m] = gate.Wrap(e.handlers[m], resolver)
	proxytest.Background(e.t, gate.Run)
}

// checkAndServe handles a request as the front does.
func (e *edge) checkAndServe(m mode, req *http.Request, from netip.Addr) *http.Response {
	w, v := httptest.NewRecorder(), &proxy.Viewer{
		Addr: netip.AddrPortFrom(from, 1), Protocol: "http", Method: req.Method, Target: req.URL.RequestURI(),
		Path: req.URL.Path, Query: req.URL.RawQuery,
	}
	if err := e.env.Gate.Check(req.Context(), v); err != nil {
		proxy.Refused(err).WriteHTTP(w)
	} else {
		e.serve(m, w, req, v)
	}
	return w.Result()
}

func (s *site) edgeOf(viewer netip.Addr) *edge { return s.edges[int(viewer.As4()[3])%len(s.edges)] }

// streamsOf returns the stream of each viewer with an address that the admin API lists in streamFolder.
func (s *site) streamsOf(viewer netip.Addr) (streams []string) {
	if s.edges == nil {
		return nil
	}
	w := httptest.NewRecorder()
	target := "/viewers?path=" + streamFolder + "&address=" + viewer.String()
	s.edgeOf(viewer).gateAPI.ServeHTTP(w, httptest.NewRequest(http.MethodGet, target, nil))
	var list struct{ Viewers []struct{ Path string } }
	json.Unmarshal(w.Body.Bytes(), &list) //nolint:errcheck // checkCount notices an empty list
	for _, v := range list.Viewers {
		streams = append(streams, v.Path)
	}
	return streams
}

// checkCount asserts that a player is one viewer of one stream. One that has guessed URLs before it got its first
// manifest, or in an outage, may count toward their folders, until those slots expire.
func (x *trial) checkCount(p *play) {
	hasEntry, from := false, segmentDuration // by then, the edges have seen the neighbor
	for _, f := range p.fetches {
		if f.req.URL.Path == p.site.entryPath() {
			hasEntry = hasEntry || f.isServed()
		} else if !hasEntry || (x.isUnavailable(f) && f.kind() == segmentFile && f.listedBy == "") {
			from = f.to + slotTTL
		}
		isPlaying := f.listedBy != "" && f.isServed() && f.to > from
		if isPlaying && !slices.Equal(f.streams, []string{p.site.Title}) {
			x.failf("at %v, after %s, %v is a viewer of %q", f.to, f.req.URL, p.Addr, f.streams)
		}
	}
}
