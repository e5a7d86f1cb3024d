//go:build e2e

package vod

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"go.uber.org/zap"
)

// indexOffsets returns the offsets of the bytes in the boxes of the given types.
func indexOffsets(file []byte, types string) (offsets []int) {
	for at := 0; at+8 <= len(file); at++ {
		if strings.Contains(types+" ", string(file[at+4:at+8])+" ") {
			for i := range int(binary.BigEndian.Uint32(file[at:])) {
				offsets = append(offsets, at+i)
			}
		}
	}
	return offsets
}

// No flipped bit in an index causes a panic, a long loop or a large allocation.
func TestEveryBitFlipInAnIndex(t *testing.T) {
	origin := testMedia(t)
	for _, c := range []struct{ asset, file, boxes string }{
		{"progressive.mp4", "progressive.mp4", "mvhd tkhd elst mdhd stsd stts ctts stss stsc stsz stco"},
		{"mfra.mp4", "mfra.mp4", "mfra"},
		{"sidx.mp4", "sidx.mp4", "sidx"},
		{"noindex.mp4", "noindex.mp4", "moof stco stsc"},
		{"fmp4.m3u8", "init.mp4", "elst mdhd trex"},
		{"fmp4.m3u8", "fmp4_2.m4s", "moof"},
		{"ts.m3u8", "ts.m3u8", ""},
	} {
		file := origin[c.file]
		offsets := indexOffsets(file, c.boxes)
		if c.boxes == "" {
			for i := range file {
				offsets = append(offsets, i)
			}
		}
		if len(offsets) == 0 {
			t.Fatalf("%s has no %s", c.file, c.boxes)
		}
		step := 1
		if isFragmentIndex := c.file == "mfra.mp4" || c.file == "sidx.mp4"; !*exhaustive && !isFragmentIndex {
			step = 29
		}
		for bit := 0; bit < 8*len(offsets); bit += step {
			at, mask := offsets[bit/8], byte(1<<(bit%8))
			file[at] ^= mask
			if err := exercise(t, origin, c.asset); err != nil {
				t.Fatalf("%s with byte %d XOR %#x: %v", c.file, at, mask, err)
			}
			file[at] ^= mask
		}
	}
}

func TestManifestIsBounded(t *testing.T) {
	if !*exhaustive {
		t.Skip("needs -exhaustive: it parses half a million playlist entries")
	}
	origin := testMedia(t)
	origin["long.m3u8"] = []byte(
		"#EXTM3U\n#EXT-X-TARGETDURATION:4\n" + strings.Repeat("#EXTINF:4,\nts0.ts\n", 1<<17-1) +
			"#EXT-X-DISCONTINUITY\n#EXTINF:4,\nts0.ts\n#EXT-X-ENDLIST\n")
	variants := bytes.NewBufferString("#EXTM3U\n")
	for i := range 4 {
		fmt.Fprintf(variants, "#EXT-X-STREAM-INF:BANDWIDTH=1000\n%d/long.m3u8\n", i)
	}
	origin["all.m3u8"] = variants.Bytes()
	status, body := httpGet(t.Context(), libraryOver(t, origin, zap.NewNop()), "/vod/all.m3u8/manifest.mpd")
	if status != http.StatusBadGateway || !strings.Contains(body, "16 MiB") {
		t.Errorf("got %d and %d bytes, want 502", status, len(body))
	}
}
