package udp

import (
	"context"
	"encoding/binary"
	"testing"
	"testing/synctest"
	"time"

	"weir/proxy/format/rtp"
	"weir/proxy/format/sdp"
	"weir/proxy/proxytest"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/media/flow"
)

// An rtpGenerator makes RTP packets with consecutive sequence numbers, and the SSRC track+1.
type rtpGenerator struct{ seq uint16 }

const (
	videoTrack = 0
	audioTrack = 1
)

// timestampsAt returns the video and audio RTP timestamps of an instant.
func timestampsAt(at time.Duration) [2]uint32 {
	return [2]uint32{uint32(7 + at*90000/time.Second), uint32(1<<32 - 1000 + at*48000/time.Second)}
}

func (s *rtpGenerator) packet(track int, ts uint32, payload string) []byte {
	s.seq++
	b := binary.BigEndian.AppendUint16([]byte{0x80, 0x80 | 96}, s.seq)
	b = binary.BigEndian.AppendUint32(b, ts)
	return append(binary.BigEndian.AppendUint32(b, uint32(track)+1), payload...)
}

// Audio and video stay in sync whether sender reports come early, late or never. The sender packs three AAC frames into
// each packet, which delays the audio.
func TestAudioVideoSync(t *testing.T) {
	const description = "v=0\ns=-\nm=video 5004 RTP/AVP 96\na=rtpmap:96 H264/90000\n" +
		"m=audio 5006 RTP/AVP 96\na=rtpmap:96 MPEG4-GENERIC/48000/2\na=fmtp:96 " +
		"sizelength=13;indexlength=3;indexdeltalength=3;config=1190\n"
	// Sender reports start at the time reports, or never if that is 0. The video's reports are wrong by off.
	f := func(name string, hasCNAME bool, off, reports, duration, most time.Duration) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				desc, err := sdp.Parse([]byte(description))
				proxytest.Must(t, err)
				s, in, from := newSDPSource(desc), flow.NewFanoutPool(1, 0).New(desc), &rtpGenerator{}
				for i := range desc.Media {
					s.tracks = append(s.tracks, &trackReceiver{s: s, track: i})
				}
				in.Begin(desc, time.Now())
				ctx, stop := context.WithCancel(t.Context())
				ended := make(chan error, 1)
				go func() {
					if err := s.waitForMedia(ctx); err != nil {
						t.Error(err)
					}
					ended <- s.Run(ctx, livetest.FlowSink{Flow: in})
				}()
				const late = 10 * time.Millisecond // the video encoder's delay
				for at := time.Duration(0); at < duration; at += time.Millisecond {
					time.Sleep(time.Millisecond)
					synctest.Wait()
					if at%(40*time.Millisecond) == late {
						s.tracks[videoTrack].onPacket(from.packet(videoTrack, timestampsAt(at - late)[videoTrack],
							"\x65video"), time.Now())
					}
					if over := at - 85*time.Millisecond; over >= 0 && over%(64*time.Millisecond) == 0 {
						s.tracks[audioTrack].onPacket(from.packet(audioTrack, timestampsAt(over)[audioTrack],
							"\x00\x30\x00\x08\x00\x08\x00\x08abc"), time.Now())
					}
					if reports > 0 && at >= reports && (at-reports)%(5*time.Second) == 0 {
						sendReport := func(track int, ts uint32) { // the sender's clock is an hour slow
							s.tracks[track].onReport(senderReport{
								uint32(track) + 1, rtp.NTP(time.Now().Add(-time.Hour)), ts, hasCNAME,
							})
						}
						sendReport(audioTrack, timestampsAt(at)[audioTrack])
						sendReport(videoTrack, timestampsAt(at - off)[videoTrack])
					}
				}
				r, now := in.NewHistoryReader(), [2]uint32{}
				for raw := r; raw.More(); { // find the normalized timestamps of the last instant
					if sent, channel, _ := raw.Next(); channel%2 == 0 {
						pkt, track := r.Packet()
						now[track] = timestampsAt(duration)[track] + rtp.Timestamp(pkt) - rtp.Timestamp(sent)
					}
				}
				skew := time.Duration(
					int32(r.Align(now[videoTrack], videoTrack, audioTrack)-now[audioTrack])) * time.Second / 48000
				if skew.Abs() > most {
					t.Errorf("audio and video are %v apart, want at most %v", skew, most)
				}
				stop()
				<-ended
				in.End(time.Now())
			})
		})
	}
	f("early reports", true, 0, time.Second, 10*time.Second, time.Millisecond)
	f("no reports", true, 0, 0, time.Minute, 12*time.Millisecond)
	f("late reports, soon after", true, 0, 20*time.Second, 21*time.Second, 12*time.Millisecond)
	f("late reports, long after", true, 0, 20*time.Second, 90*time.Second, time.Millisecond)
	const skew = 60 * time.Millisecond
	f("two clocks, early reports", false, skew, time.Second, time.Minute, 12*time.Millisecond)
	f("two clocks, late reports", false, -skew, 20*time.Second, time.Minute, 12*time.Millisecond)
}
