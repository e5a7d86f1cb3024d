//go:build e2e

package tools

import (
	"bytes"
	"math"
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"weir/cmd/weir/internal/cli"
	"weir/proxy/proxytest"
)

// The example in the manual matches the command's output.
func TestGroupInManual(t *testing.T) {
	page, err := os.ReadFile("../../../../../docs/reference/channels.md")
	proxytest.Must(t, err)
	_, rest, _ := strings.Cut(string(page), "\nweir group ")
	line, _, _ := strings.Cut(rest, "#")
	var out bytes.Buffer
	proxytest.Must(t, GroupCommand(t.Context(), cli.CommandInvocation{Args: strings.Fields(line), Stdout: &out}))
	if !strings.Contains(rest, "```\n"+out.String()+"```") {
		t.Errorf("weir group %s prints\n%s", line, &out)
	}
}

// The formulas are compared with a simulation of 20,000 random arrivals. That averages over 200 asset durations at 100
// viewers per duration, and over 20,000 at one viewer, where 200 would be off by 7% by chance.
func TestGroupFormulasMatchSimulation(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, viewers := range []float64{1, 10, 100} {
		at := make([]float64, 20_000) // arrival times, in asset durations
		for i := 1; i < len(at); i++ {
			at[i] = at[i-1] + random.ExpFloat64()/viewers
		}
		f := func(what string, sum, want float64) {
			t.Helper()
			if got := sum / at[len(at)-1]; math.Abs(got-want) > 0.05*want {
				t.Errorf("%v viewers, %s: %.3f, want %.3f", viewers, what, got, want)
			}
		}
		f("channels", simulateChannels(at, 24), ChannelStreams(viewers, 24))
		streams, kept := simulateWindow(at, 1/viewers)
		wantStreams, wantKept := windowStreams(viewers, 1/viewers)
		f("window", streams, wantStreams)
		f("kept in the window", kept, wantKept)
		wantStreams, wantKept, window := patchStreams(viewers)
		streams, kept = simulatePatching(at, window)
		f("patching", streams, wantStreams)
		f("kept for patching", kept, wantKept)
	}
}

// simulateChannels returns the total running time of all NVOD channels. A viewer joins the channel that started last,
// which then runs to the end of the asset.
func simulateChannels(at []float64, channels float64) (streams float64) {
	last := -1.0
	for _, now := range at {
		if begun := math.Floor(now * channels); begun != last {
			streams += begun/channels + 1 - now
			last = begun
		}
	}
	return streams
}

// simulateWindow returns the total running time of all streams, and the buffered media integrated over time.
func simulateWindow(at []float64, window float64) (streams, kept float64) {
	before := math.Inf(-1)
	for _, now := range at {
		if gap := now - before; gap <= window {
			kept += gap // held for the whole duration
		} else {
			streams++
		}
		before = now
	}
	return streams, kept
}

// simulatePatching is like simulateWindow for patching. The edge buffers each position until the last viewer that needs
// it gets there.
func simulatePatching(at []float64, window float64) (streams, kept float64) {
	whole, behind := at[0], 0.0 // start of the full stream, and the lag of its last viewer
	streams = 1
	for _, now := range at[1:] {
		if patch := now - whole; patch <= window {
			streams += patch
			kept += behind * (patch - behind)
			behind = patch
			continue
		}
		kept += behind * (1 - behind)
		streams++
		whole, behind = now, 0
	}
	return streams, kept
}
