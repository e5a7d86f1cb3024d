package srt

import (
	"errors"
	"testing"
	"testing/iotest"

	"weir/splitter/internal/format/mpegts/tsrtp"
	"weir/splitter/internal/input/fetch"
	"weir/splitter/internal/input/publish"
	"weir/splitter/internal/live/livetest"
	"weir/splitter/internal/transport/srtconn"
)

func TestOnlyShutdownEndsAnEvent(t *testing.T) {
	for cause, want := range map[error]bool{srtconn.ErrShutdown: true, srtconn.ErrIdle: false} {
		src := publisherSource{&connSource{TSSource: fetch.TSSource{
			Packetizer: tsrtp.NewPacketizer(true), Reader: iotest.ErrReader(cause), Interrupt: func() {},
		}}}
		if err := src.Run(t.Context(), livetest.NewTSSink()); errors.Is(err, publish.ErrEnded) != want {
			t.Errorf("after %q, Run returns %q", cause, err)
		}
	}
}
