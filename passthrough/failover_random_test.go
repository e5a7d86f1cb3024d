package passthrough

import (
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/wire"
	"weir/proxy/proxytest"
)

// A randomViewer sends random requests, one at a time. Unless noted, its fields belong to the goroutine that sends.
type randomViewer struct {
	*player
	rand      *rand.Rand
	responses chan *wire.Response // closed when the connection ends
	ssrc      uint32              // owned by readLoop
	codes     map[int]int         // responses by status code; 0 counts disconnects
}

// readLoop reads until the connection ends, and checks that the SSRC never changes.
func (r *randomViewer) readLoop() {
	defer close(r.responses)
	for {
		m, err := r.In.Next()
		if err != nil {
			return
		}
		switch m := m.(type) {
		case *wire.Frame:
			r.media(m)
		case *wire.Response:
			r.responses <- m
		}
	}
}

func (r *randomViewer) media(m *wire.Frame) {
	if m.Channel != 0 || !rtp.Valid(m.Payload) {
		return
	}
	if ssrc := rtp.SSRC(m.Payload); r.ssrc != 0 && ssrc != r.ssrc {
		r.T.Errorf("SSRC %08x after %08x", ssrc, r.ssrc)
	} else {
		r.ssrc = ssrc
	}
}

// request sends a request and waits for the response. It returns false if the connection ended, which is allowed at any
// time.
func (r *randomViewer) request(method string, header ...string) bool {
	r.CSeq++
	req := wire.Request{Method: method, URL: r.URL}
	req.Header.Add("CSeq", fmt.Sprint(r.CSeq))
	req.Header.Add("Session", r.Session)
	for i := 0; i < len(header); i += 2 {
		req.Header.Add(header[i], header[i+1])
	}
	if _, err := r.Conn.Write(req.Append(nil)); err != nil {
		r.codes[0]++
		return false
	}
	select {
	case res, ok := <-r.responses:
		if !ok {
			r.codes[0]++
			return false
		}
		if got := res.Header.Get("CSeq"); got != fmt.Sprint(r.CSeq) {
			r.T.Errorf("response %s to request %d", got, r.CSeq)
		}
		r.codes[res.Code]++
		return true
	case <-time.After(time.Minute):
		r.T.Errorf("request %d got no response", r.CSeq)
		return false
	}
}

// run sends random requests until stop is closed, and leaves with or without TEARDOWN.
func (r *randomViewer) run(stop <-chan struct{}) {
	defer r.Conn.Close()
	for {
		select {
		case <-stop:
			if r.rand.IntN(2) == 0 {
				r.request("TEARDOWN")
			}
			return
		case <-time.After(time.Duration(r.rand.IntN(40)) * time.Millisecond):
		}
		answered := true
		switch r.rand.IntN(80) {
		case 0:
			r.request("TEARDOWN")
			return
		case 1:
			return // disconnect without TEARDOWN
		case 2, 3, 4, 5, 6, 7, 8, 9:
			answered = r.request("PAUSE")
		case 10, 11, 12, 13, 14, 15, 16, 17:
			answered = r.request("GET_PARAMETER")
		case 18, 19, 20, 21, 22, 23:
			answered = r.request("PLAY", "Range", fmt.Sprintf("npt=%d-", r.rand.IntN(1000)))
		default:
			answered = r.request("PLAY")
		}
		if !answered {
			return
		}
	}
}

// Origins are killed in turn while viewers pause, seek and leave. Every request gets its response in order, unless the
// connection closes, and each admission slot is released exactly once.
func TestFailoverUnderRandomRequests(t *testing.T) {
	const viewers = 30
	cfg := &tls.Config{Certificates: []tls.Certificate{proxytest.Certificate(t)}}
	synctest.Test(t, func(t *testing.T) {
		st := newMemUpstream(200*time.Millisecond, "one", "two", "three")
		for _, a := range st.origins {
			a.tls, a.sdp = cfg, vodSDP(1, "1000")
			a.edit = func(req *wire.Request, res *wire.Response) {
				time.Sleep(time.Millisecond)
				if from := req.Header.Get("Range"); req.Method == "PLAY" && from != "" {
					res.Header.Add("Range", from)
				}
			}
		}
		withMemEdge(t, st, func(h *memEdge) {
			codes, stop := map[int]int{}, make(chan struct{})
			var those []*randomViewer
			var work sync.WaitGroup
			for n := range viewers {
				st.first.Store(int32(n % len(st.origins)))
				r := &randomViewer{player: h.dial(fmt.Sprintf("/cam%d", n)).Watch(),
					rand:      rand.New(rand.NewPCG(8, uint64(n))),
					responses: make(chan *wire.Response, 1), codes: map[int]int{}}
				those = append(those, r)
				work.Go(r.readLoop)
			}
			for _, r := range those {
				work.Go(func() { r.run(stop) })
			}
			for n := range 10 {
				time.Sleep(150 * time.Millisecond)
				st.origins[n%len(st.origins)].setState(dead)
				st.origins[n%len(st.origins)].setState(healthy)
			}
			close(stop)
			work.Wait()
			for _, r := range those {
				for code, n := range r.codes {
					codes[code] += n
				}
			}
			t.Logf("responses by status, 0 for the end of the connection: %v", codes)
			if n := h.relay.metrics.moves.Load(); n == 0 {
				t.Error("no session has moved")
			}
			time.Sleep(time.Minute)
			if n := h.gate.Count(); n.Closes != n.Admits {
				t.Errorf("%d slots were taken, %d released", n.Admits, n.Closes)
			}
		})
	})
}
