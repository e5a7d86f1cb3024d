package edgetest

import "testing"

// Mark is the former name of PeerToken.
//
// Deprecated: Use [PeerToken].
const Mark = PeerToken

// More is the former name of WaitForPackets.
//
// Deprecated: Use [WaitForPackets].
func More(t testing.TB, ws []*Watcher, track, n int) { WaitForPackets(t, ws, track, n) }

// Over is the former name of Err.
//
// Deprecated: Use [Watcher.Err].
func (w *Watcher) Over() error { return w.Err() }
