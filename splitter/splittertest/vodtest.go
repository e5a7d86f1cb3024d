// Package splittertest generates assets for tests. Their frames carry frame numbers and cannot be decoded.
package splittertest

import (
	"bytes"
	"context"
	"encoding/binary"

	"weir/splitter/internal/format/mp4"
	"weir/splitter/internal/media"
)

// Frame rates of the generated assets. Video PTS is one frame after DTS, as with B-frames.
const (
	VideoFrameRate = 25 // per second; each second starts with a keyframe
	AudioFrameRate = 50 // per second
)

const (
	videoTimescale = 12800
	audioTimescale = 48000
	keyframeSize   = 3000 // bytes, which takes several RTP packets
	frameSize      = 200
)

// FragmentedMP4 returns a fragmented MP4 with H.264 and Opus, and one fragment per second.
func FragmentedMP4(seconds int) []byte {
	video := mp4.TrackConfig{CodecString: "avc1.42C01E", Width: 96, Height: 64, Entry: videoEntry()}
	video.Track = media.Track{Kind: media.Video, Codec: media.H264, ClockRate: videoTimescale}
	opus := media.AudioTrack(media.Opus, audioTimescale, 2)
	audio := mp4.TrackConfig{Track: opus, CodecString: "Opus", Entry: audioEntry()}
	b := bytes.Clone(mp4.InitSegmentOf(&video, &audio).Bytes)
	for s := range seconds {
		var c mp4.FragmentBuilder
		c.StartTrack(1, int64(s*videoTimescale))
		for i := range VideoFrameRate {
			c.Add(videoSample(s*VideoFrameRate+i), videoTimescale/VideoFrameRate, videoTimescale/VideoFrameRate, i == 0)
		}
		c.StartTrack(2, int64(s*audioTimescale))
		for i := range AudioFrameRate {
			c.Add(numberedFrame(0xfc, s*AudioFrameRate+i, frameSize), audioTimescale/AudioFrameRate, 0, true)
		}
		b = append(b, c.Fragment(int64(s+1))...)
	}
	return b
}

// videoSample returns frame n as one length-prefixed NAL unit.
func videoSample(n int) []byte {
	nal := numberedFrame(0x41, n, frameSize)
	if n%VideoFrameRate == 0 {
		nal = numberedFrame(0x65, n, keyframeSize)
	}
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(nal))), nal...)
}

func numberedFrame(first byte, n, size int) []byte {
	b := make([]byte, size)
	b[0] = first
	binary.BigEndian.PutUint32(b[1:], uint32(n))
	return b
}

// FrameNumber returns the number of the frame that starts in an RTP payload. It returns false for parameter sets and
// for fragments other than the first.
func FrameNumber(payload []byte) (n int, ok bool) {
	switch {
	case payload[0]&31 == 28 && payload[0] != 0xfc: // an FU-A, whose header has two bytes
		if payload[1]&0x80 == 0 {
			return 0, false
		}
		payload = payload[1:]
	case payload[0]&31 == 7 && payload[0] != 0xfc, payload[0]&31 == 8 && payload[0] != 0xfc:
		return 0, false
	}
	return int(binary.BigEndian.Uint32(payload[1:])), true
}

func box(kind string, content ...[]byte) []byte {
	body := bytes.Join(content, nil)
	return append(append(binary.BigEndian.AppendUint32(nil, uint32(len(body)+8)), kind...), body...)
}

func videoEntry() []byte {
	entry := make([]byte, 78)
	entry[7] = 1
	binary.BigEndian.PutUint16(entry[24:], 96)
	binary.BigEndian.PutUint16(entry[26:], 64)
	entry[41], entry[75] = 1, 24
	sps, pps := []byte{0x67, 0x42, 0xc0, 0x1e, 0xd9, 0x01, 0x80}, []byte{0x68, 0xce, 0x3c, 0x80}
	return box("avc1", entry, box("avcC", []byte{1, 0x42, 0xc0, 0x1e, 0xff, 0xe1, 0, byte(len(sps))}, sps,
		[]byte{1, 0, byte(len(pps))}, pps))
}

func audioEntry() []byte {
	entry := make([]byte, 28)
	entry[7], entry[17], entry[19] = 1, 2, 16
	binary.BigEndian.PutUint16(entry[24:], audioTimescale)
	return box("Opus", entry, box("dOps", []byte{0, 2, 1, 0x38, 0, 0, 0xbb, 0x80, 0, 0, 0}))
}

// MemoryFile is an asset.File in memory.
type MemoryFile []byte

// Size implements asset.File.
func (m MemoryFile) Size() int64 { return int64(len(m)) }

// Range implements asset.File.
func (m MemoryFile) Range(ctx context.Context, from, to int64) ([]byte, error) {
	return m[min(from, m.Size()):min(to, m.Size())], ctx.Err()
}
