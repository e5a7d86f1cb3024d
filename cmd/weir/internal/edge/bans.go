package edge

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/netip"
	"os"
	"sync"
	"time"

	"weir/admission"
	"weir/proxy/textfile"
)

// bansFileSuffix follows the name of -source-file in the name of the file that stores the manual bans. They have a file
// of their own, so that every release can read the sources.
const bansFileSuffix = ".bans"

// A banSet holds the expiry times of manual bans. Its JSON form is stored, and shared with other releases.
type banSet = map[netip.Prefix]time.Time

// A banKeeper copies the manual bans and the token records of admission control to files and to the older processes.
type banKeeper struct {
	gate       *admission.Gate
	sourceFile string // empty if the bans are not stored
	older      olderProcesses

	mu sync.Mutex // serializes sync, including its I/O
}

// load applies the stored bans and token records.
func (k *banKeeper) load() error {
	var bans banSet
	var tokens tokenSet
	err := errors.Join(loadMap(k.sourceFile, bansFileSuffix, &bans), loadMap(k.sourceFile, tokensFileSuffix, &tokens))
	if err != nil {
		return err
	}
	k.gate.UpdateBans(bans)
	k.gate.MergeTokens(tokens)
	return nil
}

// loadMap reads what saveMap has stored, if anything.
func loadMap[K comparable, V any](sourceFile, suffix string, m *map[K]V) error {
	return loadFile(sourceFile, suffix, func(text []byte) error { return json.Unmarshal(text, m) })
}

// loadFile passes what replaceFile has stored to decode. The file need not exist yet.
func loadFile(sourceFile, suffix string, decode func([]byte) error) error {
	if sourceFile == "" {
		return nil
	}
	text, err := textfile.ReadFile(sourceFile+suffix, maxSharedFile)
	if err == nil {
		err = decode(text)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("-source-file: %s: %w", sourceFile+suffix, err)
	}
	return nil
}

// sync follows each change of the bans, and syncTokens each of the token records.
func (k *banKeeper) sync() error {
	return syncMap(k, k.gate.ManualBans, setBansRequest, bansFileSuffix)
}

func (k *banKeeper) syncTokens() error {
	return syncMap(k, k.gate.Tokens, mergeTokensRequest, tokensFileSuffix)
}

// syncMap sends a map to the older processes with a request, and stores it.
func syncMap[K comparable, V any](k *banKeeper, current func() map[K]V, request, suffix string) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	m := current()
	for _, p := range k.older {
		callProcess[struct{}](context.Background(), p, request, m)
	}
	if err := saveMap(k.sourceFile, suffix, m); err != nil {
		return fmt.Errorf("the change is in effect, but cannot be stored: %w", err)
	}
	return nil
}

// saveMap stores m as JSON beside -source-file, if that is set. An empty map has no file.
func saveMap[K comparable, V any](sourceFile, suffix string, m map[K]V) error {
	if sourceFile == "" {
		return nil
	}
	if len(m) == 0 {
		if err := os.Remove(sourceFile + suffix); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	}
	text, err := json.MarshalIndent(m, "", "  ")
	if err != nil {
		return err
	}
	return replaceFile(sourceFile, suffix, text)
}

// replace makes bans the only manual bans, and disconnects their viewers.
func (k *banKeeper) replace(bans banSet) {
	changes := banSet{}
	for p := range k.gate.ManualBans() {
		changes[p] = time.Time{} // lifted, unless bans has it
	}
	maps.Copy(changes, bans)
	k.gate.UpdateBans(changes)
}
