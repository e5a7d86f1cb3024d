package tools

import "math"

// How many streams of a film an origin sends at a time, on average. Viewers come at random (a Poisson process), begin at the
// beginning, and stay to the end. The film's length is 1: viewers are those who come within it, windows are parts of it, and what
// the edge keeps is counted in films.

// channelStreams is for channels that begin the film evenly apart, and run while somebody watches.
func ChannelStreams(viewers, channels float64) float64 {
	return -channels * math.Expm1(-viewers/channels)
}

// windowStreams is for viewers who follow the one before them if they come within the window. All others have a stream of their
// own. The edge keeps what lies between a viewer and the next one.
func windowStreams(viewers, window float64) (streams, kept float64) {
	alone := math.Exp(-viewers * window) // the share of viewers who follow nobody
	return viewers * alone, 1 - alone*(1+viewers*window)
}

// patchStreams is for patching, with the window that needs the fewest streams. A viewer who comes within the window of a whole
// stream gets what was missed by a short one. The edge keeps the rest until the viewer is there.
func patchStreams(viewers float64) (streams, kept, window float64) {
	streams = math.Sqrt(2*viewers+1) - 1
	window = streams / viewers
	gap := 1 / viewers                      // between two viewers, on average
	since := -gap * math.Expm1(-window/gap) // from the last viewer of a window to its end
	each := window - window*window/2 - gap*window - since*(1-window-gap)
	return streams, each / (window + gap), window
}
