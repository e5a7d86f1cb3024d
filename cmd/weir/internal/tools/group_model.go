package tools

import "math"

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
