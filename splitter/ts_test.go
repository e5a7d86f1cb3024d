package splitter_test

import (
	"bytes"
	"encoding/binary"
	"io"
	"net/http"
	"testing"
	"time"

	"weir/proxy"
	"weir/proxy/proxytest"
	"weir/proxy/sdp"
	"weir/splitter/mpegts"
)

// A camera plays on televisions: all of them get the same transport stream, for one pull, each from tables and a key frame
// on. What an HTTP origin has under that name comes first.
func TestTSOverHTTP(t *testing.T) {
	t.Parallel()
	gate := &proxytest.Gate{}
	e, url, origin := startHTTPEdge(t, edgeOptions(), &fileMode{content: map[string]string{"/vod/segment1.ts": "a segment"}}, gate)
	first, all := readStream(t, url+clockPath+".ts", 200*188)
	for range 10 {
		res, b := readStream(t, url+clockPath+".ts", 20*188)
		if got := res.Header.Get("Content-Type"); got != "video/mp2t" || len(res.TransferEncoding) > 0 || res.ContentLength >= 0 {
			t.Fatalf("%s, %v, %d bytes", got, res.TransferEncoding, res.ContentLength)
		}
		if !bytes.HasPrefix(b, []byte{0x47, 0x40, 0}) || b[188] != 0x47 || b[2*188+5]&0x40 == 0 {
			t.Fatalf("begins with % x …, not with tables and a key frame", b[:8])
		}
		for !bytes.Contains(all, b) {
			more := make([]byte, 200*188)
			_, err := io.ReadFull(first.Body, more)
			proxytest.Must(t, err)
			if all = append(all, more...); len(all) > 100_000*188 {
				t.Fatal("a viewer gets other bytes than the first one")
			}
		}
	}
	if n := origin.Counts().Pulls; n != 1 {
		t.Errorf("%d pulls, want 1", n)
	}
	proxytest.WaitFor(t, "the status has 11 viewers with what they got", func() bool { // which is counted once it is written
		st := e.feedStatus(clockPath)
		return st.Watching == 11 && st.Viewers[0].SentBytes >= 20*188
	})
	head, err := http.Head(url + clockPath + ".ts")
	proxytest.Must(t, err)
	defer head.Body.Close()
	if got := head.Header.Get("Content-Type"); head.StatusCode != http.StatusOK || got != "video/mp2t" {
		t.Errorf("HEAD: %s, %s", head.Status, got)
	}
	if res, b := readStream(t, url+"/vod/segment1.ts", 9); string(b) != "a segment" {
		t.Errorf("a file of the origin: %s, %q", res.Status, b)
	}
	if res, _ := readStream(t, url+"/vod/none.ts", 0); res.StatusCode != http.StatusNotFound {
		t.Errorf("what nobody has: %s", res.Status)
	}
}

// A timeline is the tracks of a transport stream, as far as their time goes.
type timeline struct {
	epochs int
	last   [2]uint32 // the newest time stamp of each track
	rates  [2]int
}

func (l *timeline) Begin(s *sdp.Session, _ []uint32) {
	l.epochs++
	l.rates = [2]int{s.Media[0].ClockRate, s.Media[1].ClockRate}
}

func (l *timeline) Packet(track int, pkt []byte) {
	l.last[track] = max(l.last[track], binary.BigEndian.Uint32(pkt[4:]))
}

// at is how far a track has come.
func (l *timeline) position(track int) time.Duration {
	return time.Duration(l.last[track]) * time.Second / time.Duration(max(1, l.rates[track]))
}

// A player goes on when the origin has been gone: the same answer goes on, and so does its time, for pictures and sound alike.
func TestTSContinuesAfterOriginRestart(t *testing.T) {
	t.Parallel()
	proxytest.Tries(t, 3, transportStreamGoesOn) // a pause between the first packets of two tracks moves them apart
}

func transportStreamGoesOn(t testing.TB) {
	_, url, origin := startHTTPEdge(t, edgeOptions(), &fileMode{}, proxy.Open)
	res, b := readStream(t, url+clockPath+".ts", 400*188)
	l := &timeline{}
	d := mpegts.NewDemuxer(l)
	proxytest.Must(t, d.Demux(b))
	began, before := time.Now(), l.position(0)
	origin.Die()
	proxytest.Must(t, origin.Revive())
	for l.position(0) < before+3*time.Second || l.position(1) < before+3*time.Second {
		_, err := io.ReadFull(res.Body, b[:188])
		proxytest.Must(t, err)
		proxytest.Must(t, d.Demux(b[:188]))
	}
	if l.epochs != 1 {
		t.Errorf("the clock of the stream has jumped %d times", l.epochs-1)
	}
	if took := time.Since(began); l.position(0)-before > took+5*time.Second {
		t.Errorf("%v of pictures came in %v", l.position(0)-before, took)
	}
	if off := l.position(0) - l.position(1); off.Abs() > time.Second {
		t.Errorf("pictures and sound are %v apart", off)
	}
}
