package origintest

import (
	"encoding/binary"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"weir/proxy/format/sdp"
	"weir/proxy/format/wire"

	wrtp "weir/proxy/format/rtp"
	"weir/proxy/proxytest"
)

func TestVODSDP(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, Options{})
	f := func(path string, want bool) {
		t.Helper()
		v := dial(t, o, path)
		body := v.ok("DESCRIBE", v.URL).Body
		s, err := sdp.Parse(body)
		if err != nil {
			t.Fatal(err)
		}
		if s.IsVOD() != want || len(s.Media) != 2 || !strings.Contains(s.Media[0].Fmtp, "sprop-parameter-sets=") {
			t.Errorf("%s: IsVOD = %v in\n%s", path, s.IsVOD(), body)
		}
	}
	f("/vod/clip", true)
	f("/live/clock", false)
}

// An rtpPosition is the seq and rtptime of one track in RTP-Info.
type rtpPosition struct {
	seq   uint16
	stamp uint32
}

func rtpPositions(t testing.TB, res *wire.Response) (p []rtpPosition) {
	t.Helper()
	for i, e := range strings.Split(res.Header.Get("RTP-Info"), ",") {
		if !strings.Contains(e, "/vod/clip/trackID="+strconv.Itoa(i)+";") {
			t.Errorf("RTP-Info: %s", e)
		}
		_, e, _ = strings.Cut(e, ";")
		var one rtpPosition
		if _, err := fmt.Sscanf(e, "seq=%d;rtptime=%d", &one.seq, &one.stamp); err != nil {
			t.Fatalf("RTP-Info: %s: %v", e, err)
		}
		p = append(p, one)
	}
	if len(p) != 2 {
		t.Fatalf("RTP-Info: %v", p)
	}
	return p
}

// expectPositions checks that the first packet of each track matches RTP-Info, within slack ticks.
func expectPositions(t testing.TB, v *viewer, p []rtpPosition, slack [2]uint32) {
	t.Helper()
	var seen [2]bool
	for !seen[0] || !seen[1] {
		c, pkt := v.Frame()
		if c%2 != 0 || seen[c/2] {
			continue
		}
		i := c / 2
		seen[i] = true
		if wrtp.Seq(pkt) != p[i].seq || wrtp.Timestamp(pkt)-p[i].stamp > slack[i] {
			t.Errorf("track %d begins with %d, %d; RTP-Info announced %+v", i, wrtp.Seq(pkt), wrtp.Timestamp(pkt), p[i])
		}
	}
}

func TestVODRange(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, Options{})
	v := dial(t, o, "/vod/clip")
	v.setup(2)
	begin := time.Now()
	res := v.ok("PLAY", v.URL, "Range", "npt=2.4-7.5")
	if got := res.Header.Get("Range"); got != "npt=2.000-7.500" {
		t.Errorf("Range = %s", got)
	}
	at2 := rtpPositions(t, res)
	expectPositions(t, v, at2, [2]uint32{0, audioStep})

	v.ok("PAUSE", v.URL)
	played := time.Since(begin).Seconds()
	if c := o.Counts(); c.Playing != 0 || c.Pulls != 1 {
		t.Errorf("Counts after PAUSE = %+v", c)
	}
	res = v.ok("PLAY", v.URL) // resumes, and keeps the end of the range
	var from, to float64
	if _, err := fmt.Sscanf(res.Header.Get("Range"), "npt=%f-%f", &from, &to); err != nil || from <= 2 ||
		from > 2.1+played || to != 7.5 {
		t.Errorf("Range = %s", res.Header.Get("Range"))
	}
	resumed := rtpPositions(t, res)
	ms := uint32(from*1000 + 0.5)
	if resumed[0].stamp-at2[0].stamp != (ms-2000)*90 || resumed[1].stamp-at2[1].stamp != (ms-2000)*48 {
		t.Errorf("at %d ms RTP-Info is %v; at 2 s it was %v", ms, resumed, at2)
	}
	expectPositions(t, v, resumed, [2]uint32{videoStep, audioStep})

	res = v.ok("PLAY", v.URL, "Range", "npt=5-") // seek without PAUSE
	if p := rtpPositions(t, res); p[0].stamp-at2[0].stamp != 3*videoClock || p[1].stamp-at2[1].stamp != 3*audioClock {
		t.Errorf("at 5 s RTP-Info is %v; at 2 s it was %v", p, at2)
	}
	f := func(header string) {
		t.Helper()
		if res := v.do("PLAY", v.URL, "Range", header); res.Code != 457 {
			t.Errorf("Range: %s: %d, want 457", header, res.Code)
		}
	}
	f("npt=8-")
	f("npt=5-4")
	f("npt=nan-")
	f("npt=now-")
	f("clock=20200101T000000Z-")
}

func TestVODEnd(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, Options{})
	v := dial(t, o, "/vod/clip")
	v.setup(2)
	begin := time.Now()
	p := rtpPositions(t, v.ok("PLAY", v.URL, "Range", "npt=7.9-"))
	frames, reports, byes := 0, 0, 0
	last := uint32(0)
	for byes < 2 {
		c, pkt := v.Frame()
		switch {
		case c%2 == 1 && wrtp.HasBye(pkt):
			byes++
		case c%2 == 1:
			reports++
		case c == 0:
			last = wrtp.Timestamp(pkt)
			if wrtp.Marker(pkt) {
				frames++
			}
		}
	}
	took := time.Since(begin)
	if frames != 25 || last-p[0].stamp != 24*videoStep || reports < 2 || reports > 2 && took < reportInterval {
		t.Errorf("the last second had %d frames and %d reports; it ended at %d", frames, reports, last-p[0].stamp)
	}
	if took < 900*time.Millisecond {
		t.Errorf("the last second took %v", took)
	}
	// After the end, PLAY restarts the clip, and sequence numbers continue.
	res := v.ok("PLAY", v.URL)
	if got := res.Header.Get("Range"); got != "npt=0.000-8.000" {
		t.Errorf("Range = %s", got)
	}
	again := rtpPositions(t, res)
	if again[0].stamp != p[0].stamp-7*videoClock || again[0].seq == p[0].seq {
		t.Errorf("RTP-Info is %v; it was %v", again, p)
	}
	v.ok("TEARDOWN", v.URL)
	proxytest.WaitFor(t, "no session playing", func() bool { return o.Counts().Playing == 0 })
}

func TestVODStall(t *testing.T) {
	t.Parallel()
	o := startOrigin(t, Options{})
	v := dial(t, o, "/vod/clip")
	v.setup(1)
	v.ok("PLAY", v.URL)
	v.rtp(0)
	o.Stall(true)
	expectSilence(t, v, 200*time.Millisecond)
	o.Stall(false)
	v.rtp(0)
}

// ssrcOf returns the sender's SSRC from an RTP or RTCP packet.
func ssrcOf(channel byte, pkt []byte) uint32 {
	if channel%2 == 1 {
		return binary.BigEndian.Uint32(pkt[4:])
	}
	return wrtp.SSRC(pkt)
}
