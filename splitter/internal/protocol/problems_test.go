package protocol

import (
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/proxytest"
	"weir/splitter/internal/output/diagnose"
	"weir/splitter/internal/output/remux"
)

const (
	sdpH264     = "m=video 0 RTP/AVP 96\na=rtpmap:96 H264/90000\na=fmtp:96 sprop-parameter-sets="
	sdpGoodH264 = sdpH264 + "Z0LAHtkAoC/5cBEAAAMAAQAAAwAyDxYuSA==,aMuMsg==\n"
	sdpG711     = "m=audio 0 RTP/AVP 97\na=rtpmap:97 PCMA/8000\n"
)

var videoOutputs = []string{"/live.mp4", ".ts", "/index.m3u8", "/manifest.mpd", "/snapshot.mp4"}

// sendH264 returns a camera's send function, with a keyframe every so many frames.
func sendH264(gop int) func(*proxytest.Camera, int) {
	return func(c *proxytest.Camera, frame int) {
		c.TS[0] += 9000
		slice := map[bool][]byte{true: {0x65, 0x88, 0x84}, false: {0x41, 0x9a, 0x84}}[frame%gop == 0]
		c.Send(0, time.Now(), true, slice...)
	}
}

// wantRefusals requests outputs at the same time, and checks that each is refused with a status and a text.
func (e *outputEdge) wantRefusals(suffixes []string, code int, text string) {
	var all sync.WaitGroup
	for _, suffix := range suffixes {
		all.Go(func() {
			if w := e.get(suffix, time.Minute, 0); w.Code != code || !strings.Contains(w.Body.String(), text) {
				e.t.Errorf("%s: %d %.200q, want %d with %q", suffix, w.Code, w.Body, code, text)
			}
		})
	}
	all.Wait()
}

// wantReported checks that the status and exactly one log line have a text. If it is empty, there must be neither.
func (e *outputEdge) wantReported(text string) {
	e.t.Helper()
	s := e.feed.Status()
	if got := s.Problem + strings.Join(s.Warnings, ""); !strings.Contains(got, text) || text == "" && got != "" {
		e.t.Errorf("the status has %q, want %q", got, text)
	}
	lines := e.warnings.All()
	if len(lines) != min(len(text), 1) || !strings.Contains(fmt.Sprint(lines), text) {
		e.t.Errorf("logged %v, want %q once", lines, text)
	}
}

func TestOutputsSayWhyTheyCannotStart(t *testing.T) {
	for name, c := range map[string]struct {
		media string
		send  func(*proxytest.Camera, int)
		code  int
		text  string
	}{
		"long GOP": {sdpGoodH264, sendH264(600), 503, "waiting for a keyframe of the H.264 video"},
		"invalid SPS": {
			sdpH264 + "Z0LAHgA=,aMuMsg==\n", sendH264(10), 502, "H.264 video is unusable: cannot parse the SPS",
		},
		"only audio": {
			sdpGoodH264 + "m=audio 0 RTP/AVP 97\na=rtpmap:97 opus/48000/2\n",
			func(c *proxytest.Camera, _ int) { c.SendAudio(time.Now()) }, 503, "announces H.264 video, but sends none",
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e := startOutputs(t, c.media, c.send)
				<-time.After(12 * time.Second)
				e.wantRefusals(videoOutputs, c.code, c.text)
				e.wantReported(c.text)
				if hints := e.get("/player.json", time.Minute, 0).Body.String(); !strings.Contains(hints, c.text) {
					t.Errorf("the player page gets %s, want %q", hints, c.text)
				}
			})
		})
	}
}

func TestSilentSourceTimesOut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := startOutputs(t, sdpGoodH264, func(*proxytest.Camera, int) {})
		e.wantRefusals(videoOutputs, 504, "Origin Timed Out")
		e.wantReported("")
	})
}

func TestProblemEndsWithKeyframe(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := startOutputs(t, sdpGoodH264, sendH264(200))
		<-time.After(12 * time.Second)
		if w := e.get("/live.mp4", 10*time.Second, 0); w.Code != 200 || w.Body.Len() == 0 {
			t.Errorf("%d %.100q, want video from the next keyframe on", w.Code, w.Body)
		}
		if got, logged := e.feed.Status().Problem, e.warnings.Len(); got != "" || logged != 1 {
			t.Errorf("problem %q and %d log lines, want none and 1", got, logged)
		}
	})
}

// A viewer that still waits when the packager closes does not get the blame put on keyframes.
func TestRefusalWhenPackagerCloses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := startOutputs(t, sdpGoodH264, sendH264(600))
		<-time.After(12 * time.Second)
		time.AfterFunc(time.Second, remux.MP4.Of(e.feed).Reset)
		e.wantRefusals([]string{"/live.mp4"}, 503, "tracks have changed")
		e.wantReported("")
	})
}

const sdpAAC = "m=audio 0 RTP/AVP 97\na=rtpmap:97 MPEG4-GENERIC/48000/2\n" +
	"a=fmtp:97 sizelength=13;indexlength=3;indexdeltalength=3;config=1190\n"

// sendBadTrack returns the send function of a camera with H.264 and AAC. One track is unusable from 5 to 15 s.
func sendBadTrack(badTrack int) func(*proxytest.Camera, int) {
	return func(c *proxytest.Camera, frame int) {
		isBad, sps := frame >= 50 && frame < 150, "Z0LAHtkAoC/5cBEAAAMAAQAAAwAyDxYuSA=="
		if isBad && badTrack == 0 {
			sps = "Z0LAHtk="
		}
		if nal, _ := base64.StdEncoding.DecodeString(sps); frame%10 == 0 {
			c.Send(0, time.Now(), false, nal...)
		}
		sendH264(10)(c, frame)
		for range 5 {
			if c.TS[1] += 960; isBad && badTrack == 1 {
				c.Send(1, time.Now(), true, 0, 16, 0xff, 0xf8, 1) // the start of a frame that never ends
			} else {
				c.Send(1, time.Now(), true, 0, 16, 0, 8, 1)
			}
		}
	}
}

// A track that goes bad while it plays is reported for as long as it stays bad.
func TestTrackBecomesUnusable(t *testing.T) {
	f := func(badTrack int, text string, suffixes ...string) {
		for _, suffix := range suffixes {
			synctest.Test(t, func(t *testing.T) {
				e := startOutputs(t, sdpGoodH264+sdpAAC, sendBadTrack(badTrack))
				var viewer sync.WaitGroup
				defer viewer.Wait()
				viewer.Go(func() { e.get(suffix, 25*time.Second, 0) })
				<-time.After(10 * time.Second)
				e.wantReported(text)
				if got := e.get(suffix, time.Second, 0).Header().Get("Weir-Warning"); !strings.Contains(got, text) {
					t.Errorf("%s has the warning %q, want %q", suffix, got, text)
				}
				<-time.After(8 * time.Second)
				if got, logged := e.feed.Status().Problem, e.warnings.Len(); got != "" || logged != 1 {
					t.Errorf("%s: problem %q and %d log lines, want none and 1", suffix, got, logged)
				}
			})
		}
	}
	f(0, "the H.264 video is unusable: cannot parse the SPS", "/live.mp4", ".ts", "/index.m3u8")
	f(1, "the AAC audio is unusable", "/live.mp4", ".ts", "/index.m3u8", ".aac")
}

func TestOutputsNameUnsupportedCodec(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const text = "the MJPEG video is not supported in"
		e := startJPEG(t)
		e.wantRefusals(videoOutputs[:4], 415, text)
		e.wantRefusals(videoOutputs[4:], 404, text)
		e.wantReported(text)
	})
	synctest.Test(t, func(t *testing.T) {
		e := startOutputs(t, sdpGoodH264+sdpG711, sendH264(10))
		e.wantRefusals([]string{".mp3", ".aac"}, 415, "G.711")
		e.wantReported("G.711")
		e.wantRefusals([]string{"/live.mjpeg"}, 415, "H.264")
	})
}

func TestOutputsNameOmittedTrack(t *testing.T) {
	f := func(media string, send func(*proxytest.Camera, int), text, hints string) {
		suffixes := []string{"/live.mp4", "/index.m3u8", "/manifest.mpd"}
		if text == "MPEG audio" { // HLS and DASH carry it
			suffixes = suffixes[:1]
		}
		synctest.Test(t, func(t *testing.T) {
			e := startOutputs(t, media, send)
			for _, suffix := range suffixes {
				w := e.get(suffix, 10*time.Second, 0)
				if got := w.Header().Get("Weir-Warning"); w.Code != 200 || !strings.Contains(got, text) {
					t.Errorf("%s: %d with warning %q, want 200 with %q", suffix, w.Code, got, text)
				}
			}
			e.wantReported(text)
			if got := e.get("/player.json", time.Minute, 0).Body.String(); !strings.Contains(got, hints) {
				t.Errorf("the player page gets %s, want %s", got, hints)
			}
		})
	}
	audio := func(c *proxytest.Camera, _ int) { sendG711(c) }
	f(sdpGoodH264+"m=audio 0 RTP/AVP 97\na=rtpmap:97 G726-32/8000\n", sendH264(10), "G726-32 audio", `{"mjpeg":false}`)
	f(sdpGoodH264+"m=audio 0 RTP/AVP 14\n", sendH264(10), "MPEG audio", `{"mjpeg":false}`)
	f("m=video 0 RTP/AVP 96\na=rtpmap:96 H263/90000\n"+sdpG711, audio, "H263 video", `"no_video":"the H263 video`)
	both := func(c *proxytest.Camera, n int) { sendJPEG(t, c, n); sendG711(c) }
	f(sdpJPEG+sdpG711, both, "live.mjpeg", `"mjpeg":true`)
}

func TestOutputsNameMissingTracks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := startOutputs(t, sdpGoodH264, sendH264(10))
		media := proxytest.ParseSDP(t, sdpGoodH264+sdpG711).Media
		media[0].Missing, media[1].Missing = true, true
		s := diagnose.TrackSelection{Feed: e.feed, Output: "MP4"}
		s.Choose(media, "audio", nil)
		s.ReportOmitted()
		e.wantReported("announces G.711 audio, but has delivered no usable frames")
		s.Choose(media, "video", nil)
		if got := s.Warning(); !strings.Contains(got, "video, but has delivered no usable frames") {
			t.Errorf("the warning does not name the video: %s", got)
		}
	})
}

func TestOutputsNameAudioWithoutConfig(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const latm = "m=audio 0 RTP/AVP 97\na=rtpmap:97 MP4A-LATM/48000/2\na=fmtp:97 cpresent=1\n"
		e := startOutputs(t, sdpGoodH264+latm, func(c *proxytest.Camera, frame int) {
			sendH264(10)(c, frame)
			for range 5 {
				c.TS[1] += 960
				c.Send(1, time.Now(), true, 0x80, 0x80, 0) // useSameStreamMux
			}
		})
		<-time.After(5 * time.Second)
		if w := e.get("/live.mp4", 5*time.Second, 0); w.Code != 200 || w.Header().Get("Weir-Warning") == "" {
			t.Errorf("%d with header %v, want 200 and a warning", w.Code, w.Header())
		}
		e.wantReported("no usable configuration")
	})
}

// The demuxer of an MPEG-TS feed skips MPEG-2 video.
func TestOutputsNameCodecInsideTS(t *testing.T) {
	clip, err := os.ReadFile("../../../proxy/server/origintest/clip.ts")
	proxytest.Must(t, err)
	clip = bytes.ReplaceAll(clip, []byte{0, 0, 0, 1, 9}, []byte{0, 0, 0, 1, 0}) // delimiters would reveal H.264
	for p := range slices.Chunk(clip, 188) {
		if p[1]&0x1f == 0x10 && p[2] == 0 { // the PMT, whose first stream is the video
			table := p[5:][:3+int(p[7])]
			table[12] = 0x02
			sum := ^uint32(0)
			for _, b := range table[:len(table)-4] {
				sum ^= uint32(b) << 24
				for range 8 {
					sum = sum<<1 ^ sum>>31*0x04c11db7
				}
			}
			binary.BigEndian.PutUint32(table[len(table)-4:], sum)
		}
	}
	synctest.Test(t, func(t *testing.T) {
		const perFrame = 20 * 188
		e := startOutputs(t, "m=video 0 RTP/AVP 96\na=rtpmap:96 MP2T/90000\n", func(c *proxytest.Camera, frame int) {
			if end := (frame + 1) * perFrame; end <= len(clip) {
				c.TS[0] += 9000
				c.Send(0, time.Now(), false, clip[end-perFrame:end]...)
			}
		})
		w := e.get("/live.mp4", 10*time.Second, 0)
		if !strings.Contains(w.Header().Get("Weir-Warning"), "MPEG-2 video") {
			t.Errorf("%d with header %v, want a warning about MPEG-2 video", w.Code, w.Header())
		}
		e.wantReported("MPEG-2 video")
	})
}
