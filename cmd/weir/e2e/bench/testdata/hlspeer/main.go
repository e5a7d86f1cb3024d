// Command hlspeer serves synthetic media as LL-HLS with gohlslib, MediaMTX's muxer. BenchmarkHLS compares Weir with it.
package main

import (
	"encoding/base64"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/bluenviron/gohlslib/v2"
	"github.com/bluenviron/gohlslib/v2/pkg/codecs"
	"github.com/bluenviron/mediacommon/v2/pkg/codecs/mpeg4audio"
)

const (
	every     = 40 * time.Millisecond // frame duration
	soundRate = 48000
)

func main() {
	listen := flag.String("listen", "127.0.0.1:0", "address to serve on")
	sets := flag.String("sets", "", "parameter sets of the pictures, as SDP has them")
	group := flag.Int("group", 50, "pictures from one key frame to the next")
	picture := flag.Int("picture", 18500, "bytes of a picture; a key frame has five times as many")
	part := flag.Duration("part", 300*time.Millisecond, "least duration of a part")
	flag.Parse()

	var keySets [][]byte
	for text := range strings.SplitSeq(*sets, ",") {
		set, err := base64.StdEncoding.DecodeString(text)
		if err != nil || len(set) == 0 {
			log.Fatalf("-sets %s: %v", *sets, err)
		}
		keySets = append(keySets, set)
	}
	video := &gohlslib.Track{Codec: &codecs.H264{SPS: keySets[0], PPS: keySets[1]}, ClockRate: 90000}
	sound := &gohlslib.Track{Codec: &codecs.MPEG4Audio{Config: mpeg4audio.AudioSpecificConfig{
		Type: mpeg4audio.ObjectTypeAACLC, SampleRate: soundRate, ChannelConfig: 2, ChannelCount: 2,
	}}, ClockRate: soundRate}
	mux := &gohlslib.Muxer{
		Variant: gohlslib.MuxerVariantLowLatency, Tracks: []*gohlslib.Track{video, sound},
		SegmentCount: 7, SegmentMinDuration: 1900 * time.Millisecond, PartMinDuration: *part,
	}
	if err := mux.Start(); err != nil {
		log.Fatal(err)
	}
	l, err := net.Listen("tcp", *listen)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(l.Addr())
	go func() { log.Fatal(http.Serve(l, http.HandlerFunc(mux.Handle))) }()

	other, key := make([]byte, *picture), make([]byte, 5**picture)
	other[0], key[0] = 0x61, 0x65 // NAL headers of a non-IDR and an IDR slice
	began, heard := time.Now(), int64(0)
	for n := 0; ; n++ {
		at := time.Duration(n) * every
		time.Sleep(time.Until(began.Add(at)))
		for ; heard*1024 <= int64(at)*soundRate/int64(time.Second); heard++ {
			check(mux.WriteMPEG4Audio(sound, time.Now(), heard*1024, [][]byte{make([]byte, 166)}))
		}
		unit := [][]byte{other}
		if n%*group == 0 {
			unit = [][]byte{keySets[0], keySets[1], key}
		}
		check(mux.WriteH264(video, time.Now(), int64(n)*3600, unit))
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
