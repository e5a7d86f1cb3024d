package pull

import (
	"encoding/binary"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy"
	"weir/proxy/format/rtp"
	"weir/splitter/internal/live/livetest"
)

type replayTranscript []string

func (r *replayTranscript) Resume() { *r = append(*r, "resume") }

func (r *replayTranscript) Packet(_ int, pkt []byte, _ time.Time) {
	*r = append(*r, string(rtp.Payload(pkt)[1:]))
}

// sendWords sends a packet for each word: K is a keyframe, P another frame, S an SPS and a audio. A frame goes on after
// a word that ends in a hyphen, and a dot is a pause of two seconds.
func sendWords(f *replayFilter, words string, to replaySink) {
	now, frame := time.Now(), 0
	for word := range strings.FieldsSeq(words) {
		if word == "." {
			now = now.Add(2 * time.Second)
			continue
		}
		header := map[byte]byte{'K': 0x65, 'P': 0x41, 'S': 0x67}[word[0]]
		pkt := livetest.RTPPacket(96, frame, append([]byte{header}, word...))
		binary.BigEndian.PutUint32(pkt[4:], uint32(frame))
		track := 0
		if word[0] == 'a' {
			track = 1
		} else if word[0] != 'S' && !strings.HasSuffix(word, "-") {
			pkt[1] |= 0x80
			frame++
		}
		f.filter(track, pkt, now, to)
	}
}

func TestReplayIsLeftOut(t *testing.T) {
	f := func(sessions, want string) {
		t.Helper()
		var filter *replayFilter
		var got replayTranscript
		for words := range strings.SplitSeq(sessions, "|") {
			filter, got = filter.connect(parseSDP(t, sdpVideoAudio)), nil
			sendWords(filter, words, &got)
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: the last session delivers %q, want %q", sessions, got, want)
		}
	}
	f("K1 | K1", "")
	f("K1 P1 K2- K3 a1 P2 | S K2- K3 a1 P2 | S K2- K3 a1 P2", "")
	f("K1 P1 P2 | K1 | K1", "")
	f("K1 a1 P1 | K1 a1 P1 a2 P2", "a2 resume P2")
	f("K1 P1 | K1 P1 P2 | K1 P1 P2 P3", "resume P3")
	f("K1 P1 P2- | K1 P1 P2- P3", "resume P2- P3")
	f("K1 P1 | K1 P1 . K2", "resume K2")

	f("K1 P1 | S K2 a1 P1", "S K2 a1 P1")
	f("K1 a1 P1 | P2 a1 K1", "P2 a1 K1")
	f("K1- K2 P1 | K1- K3 P1", "K1- K3 P1")
	f("K1 P1 P2 | K1 P1 P3", "K1 P1 P3")
	f("K1 P1 P1 P1 | K1 P1 . P1 P1", "K1 P1 P1 P1") // a still picture
	f("K1- | K1- K2", "K1- K2")
	long := "K1" + strings.Repeat(" P1", maxReplayPackets)
	f(long+"|K1", "K1")
	large := "K1" + strings.Repeat(" P"+strings.Repeat("x", 1<<20), 9)
	var got replayTranscript
	filter := (*replayFilter)(nil).connect(parseSDP(t, sdpVideoAudio))
	for range 2 {
		filter, got = filter.connect(parseSDP(t, sdpVideoAudio)), nil
		sendWords(filter, large, &got)
	}
	if len(got) != 10 {
		t.Errorf("of a GOP that is too large to hold, %d packets arrive", len(got))
	}
}

// The origin sends its one cached keyframe in each session, and then nothing.
func TestReconnectRepeatsNoKeyframe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newFakeOrigin()
		o.sdp, o.frameInterval = sdpHead+sdpH264, time.Hour
		f := startFeed(t, o, testOptions{})
		f.addViewer()
		synctest.Wait()
		first := f.Flow.BytesReceived()
		proxy.Sleep(t.Context(), 10*time.Second)
		if all := f.Flow.BytesReceived(); first == 0 || all != first || o.count("PLAY") < 3 {
			t.Errorf("%d bytes in the first session, and %d in %d", first, all, o.count("PLAY"))
		}
	})
}

// An edge that stands in for its peer has no earlier RTMP session, by whose timestamps it could skip the replay.
func TestOtherSourceIsFilteredOnlyAfterRTSP(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := newFakeOrigin()
		o.sdp = sdpHead + sdpH264
		description := parseSDP(t, o.sdp)
		sup := &reconnectSupervisor{feed: startFeed(t, o, testOptions{}).Feed}
		for _, previous := range []*replayFilter{nil, (*replayFilter)(nil).connect(description)} {
			rtmp := &upstreamSession{sup: sup, sdp: description}
			rtmp.connectReplayFilter(previous)
			if rtmp.replay != previous {
				t.Errorf("after the filter %p, the session has %p", previous, rtmp.replay)
			}
		}
	})
}
