package tools

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math"
	"time"

	"weir/cmd/weir/internal/cli"
	"weir/proxy"
	"weir/splitter"
)

// A vodWorkload is the input of weir group: viewers of one VOD asset, who all start at its beginning.
type vodWorkload struct {
	arrivals        int           // viewers per asset duration, which is also the mean number of concurrent viewers
	length          time.Duration // of the asset
	window          time.Duration // how far a viewer may trail another and still share the stream
	channelInterval time.Duration // between the starts of two NVOD channels
	rate            proxy.BitRate // of the asset
}

// GroupCommand runs weir group, which computes the cost of several ways to deliver a VOD asset. It works offline.
func GroupCommand(_ context.Context, in cli.CommandInvocation) error {
	a, err := parseWorkload(in)
	if err != nil {
		return err
	}
	a.compare().Print(in.Stdout, cli.TerminalWidth(in.Stdout))
	return nil
}

func parseWorkload(in cli.CommandInvocation) (*vodWorkload, error) {
	a := &vodWorkload{rate: 5e6}
	fs := flag.NewFlagSet("weir group", flag.ContinueOnError)
	fs.IntVar(&a.arrivals, "arrivals", 0,
		"number of `viewers` that start the asset within its duration, which is about the number of concurrent viewers")
	fs.DurationVar(&a.length, "length", 2*time.Hour, "duration of the VOD asset")
	fs.DurationVar(&a.window, "window", 30*time.Second, "how far a viewer may trail another and still share its stream")
	fs.DurationVar(&a.channelInterval, "every", 5*time.Minute, "interval between NVOD channels, as in -vod")
	fs.Var(&a.rate, "rate", "bit `rate` of the asset, which determines the buffer sizes")
	err := cli.ParseCommand(fs, in, "[flags] -arrivals N",
		"Compares ways to deliver a VOD asset to many viewers: the concurrent streams from the origin,\n"+
			"the edge's buffer, and how much of the beginning viewers miss. For example:\n\n"+
			"  weir group -arrivals 100 -length 2h -window 30s")
	if err != nil {
		return nil, err
	}
	if fs.NArg() > 0 {
		return nil, fmt.Errorf("unexpected argument %q: use only flags (%w)", fs.Arg(0), cli.ErrUsage)
	}
	return a, cli.UsageError(a.validate())
}

func (w *vodWorkload) validate() error {
	switch {
	case w.arrivals == 0:
		return errors.New("-arrivals is required: the number of viewers per asset duration")
	case w.arrivals < 0:
		return fmt.Errorf("-arrivals %d: must be 1 or more", w.arrivals)
	case w.length < time.Second:
		return fmt.Errorf("-length %v: must be at least 1s", w.length)
	case w.window < 0 || w.window > w.length:
		return fmt.Errorf("-window %v: must be 0s to %v, the asset's -length", w.window, w.length)
	case w.channelInterval < 10*time.Second:
		return fmt.Errorf("-every %v: must be 10s or more, as in -vod", w.channelInterval)
	case w.rate == 0:
		return errors.New("-rate 0: must be more than 0")
	}
	return nil
}

// compare returns a table with one row per delivery method.
func (w *vodWorkload) compare() *cli.TextTable {
	t := &cli.TextTable{Header: []string{"METHOD", "STREAMS", "EDGE BUFFER", "VIEWERS MISS"},
		Footer: "Assets at HTTP origins are cached, whichever way viewers play them. Assets at\nRTSP origins are " +
			"grouped and patched if they are configured with -vod, and\notherwise relayed with one stream per viewer."}
	add := func(way, streams string, kept float64, miss string) {
		bytes := kept * w.length.Seconds() * float64(w.rate) / 8
		t.Rows = append(t.Rows, []string{way, fmt.Sprintf("%7s", streams), cli.FormatBytes(bytes), miss})
	}
	mean := func(streams float64) string { return fmt.Sprintf("%.1f", streams) }

	viewers := float64(w.arrivals)
	add("one stream per viewer", mean(viewers), 0, "nothing")
	channels := float64(splitter.VODChannelCount(w.length, w.channelInterval))
	add("NVOD, "+cli.Plural(int(channels), "channel"), mean(ChannelStreams(viewers, channels)), 0,
		"up to "+cli.FormatDuration((w.length/time.Duration(channels)).Round(time.Second)))
	streams, kept := windowStreams(viewers, float64(w.window)/float64(w.length))
	add("grouped, window of "+cli.FormatDuration(w.window), mean(streams), kept, "nothing")
	streams, kept, window := patchStreams(viewers)
	add("patching, window of "+cli.FormatDuration(time.Duration(window*float64(w.length)).Round(time.Second)),
		mean(streams), kept, "nothing")
	add("cached asset", "once", 1, "nothing")
	return t
}

// These formulas give the mean number of concurrent streams that an origin sends for one VOD asset. Viewers arrive as a
// Poisson process, start at the beginning and stay to the end. The unit of time and of buffer size is the asset's
// duration, and viewers is the number of arrivals per duration.

// ChannelStreams models NVOD: channels start at even intervals, and run only while they have a viewer.
func ChannelStreams(viewers, channels float64) float64 {
	return -channels * math.Expm1(-viewers/channels)
}

// windowStreams models VOD delivery by chaining: a viewer that arrives within window of the previous viewer shares that
// viewer's stream, and any other starts a new stream. The edge buffers the media between the two viewers.
func windowStreams(viewers, window float64) (streams, kept float64) {
	alone := math.Exp(-viewers * window) // the share of viewers that start a stream
	return viewers * alone, 1 - alone*(1+viewers*window)
}

// patchStreams models patching with the window that minimizes streams. A viewer that arrives within window of a full
// stream joins it, and gets the missed beginning from a short patch stream. The edge buffers the full stream until that
// viewer catches up.
func patchStreams(viewers float64) (streams, kept, window float64) {
	streams = math.Sqrt(2*viewers+1) - 1
	window = streams / viewers
	gap := 1 / viewers                      // mean time between arrivals
	since := -gap * math.Expm1(-window/gap) // mean time from a window's last arrival to its end
	each := window - window*window/2 - gap*window - since*(1-window-gap)
	return streams, each / (window + gap), window
}
