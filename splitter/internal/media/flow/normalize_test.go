package flow

import (
	"testing"
	"time"

	"weir/proxy/format/rtp"
)

// Packagers get a jump removed. RTSP viewers get the source's timestamps, with a clock mapping that follows them.
func TestJumpIsNormalizedOnlyForPackagers(t *testing.T) {
	for _, jump := range []int{40 * 90000, -40 * 90000} {
		c, now := newCamera(t, avSDP), time.Now()
		c.newEpoch(now)
		at, r := startCursor(c.ring), c.NewReader()
		for n := range 200 {
			if now = now.Add(40 * time.Millisecond); n == 150 {
				c.TS[0] += uint32(jump)
			}
			c.SendFrame(n == 0, 2, now)
			c.SendAudio(now)
			c.SendAudio(now)
		}
		video := uint32(0)
		for pkt, track := r.Packet(); pkt != nil; pkt, track = r.Packet() {
			if ts := rtp.Timestamp(pkt); track == 0 && ts != video {
				if video += 3600; ts != video {
					t.Fatalf("a packager gets timestamp %d, want %d", ts, video)
				}
			}
		}
		if got := readPackets(&at, 0); video != 200*3600 || got[len(got)-1].ts != c.TS[0] {
			t.Errorf("the last timestamp is %d for packagers and %d in the ring", video, got[len(got)-1].ts)
		}
		if d := c.tracks[0].Time(c.TS[0]).Sub(c.tracks[1].Time(c.TS[1])); d.Abs() > 30*time.Millisecond {
			t.Errorf("sender reports put the tracks %v apart", d)
		}
	}
}
