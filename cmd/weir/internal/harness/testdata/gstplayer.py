"""A scriptable player for tests, built on GStreamer's playbin.

usage: gstplayer.py URL STEP...

Steps run in order: play=S renders S seconds of video and audio, pause=S pauses for S seconds, and seek=S seeks to
second S. The script then prints one line of JSON with, for each play step, the first and last video position, the
longest gap between frames, the RTP packets lost so far, and the luma of the last frame's first pixels. The URL
schemes rtspt:, rtspu: and rtsph: select the transport. Each finished step is reported on standard error.

For H.264 over RTP, the gap is that between the RTP timestamps of the rendered frames. Their positions also depend on
when packets arrive, and can step on a busy machine although no frame is missing.
"""

import collections
import json
import os
import sys
import threading

import gi

gi.require_version("Gst", "1.0")
from gi.repository import Gst

PATIENCE = 45  # seconds; shorter than the tests' timeout, so that this script reports the cause
REST = 15  # seconds
FAREWELL = 5  # seconds
ROW = 96  # pixels
RATE = {"video": 25, "audio": 48000 / 1024}  # frames per second of every test stream

# PyGObject creates a class on first use. If the video and audio threads do that at once, the surviving class has no
# methods, or one thread sees an enumeration without members and loses its first frames. So create them here.
Gst.Segment, Gst.Event, Gst.Buffer, Gst.EventType.SEGMENT, Gst.Format.TIME, Gst.PadProbeReturn.OK  # noqa: B018


class Play:
    """The frames received during one play step."""

    def __init__(self, seconds):
        self.missing = {kind: seconds * rate for kind, rate in RATE.items()}
        self.first = self.last = None
        self.luma = self.timestamp = None
        self.gap = 0.0
        self.lost = 0

    def add(self, kind, position, buffer, timestamps):
        self.missing[kind] -= 1
        if kind == "audio":
            return
        row = buffer.extract_dup(0, ROW)
        self.luma = sum(row) / len(row)
        timestamp = round(position * 90000)
        if timestamps:  # the decoder may clip the PTS of the first frame after a seek
            _, timestamp = min(reversed(timestamps.copy()), key=lambda packet: abs(packet[0] - buffer.pts))
        if self.first is None:
            self.first = position
        else:
            step = (timestamp - self.timestamp + 2**31) % 2**32 - 2**31
            self.gap = max(self.gap, step / 90000)
        self.last, self.timestamp = position, timestamp

    def report(self):
        return {"first": self.first, "last": self.last, "gap": round(self.gap, 3), "lost": self.lost, "luma": self.luma}


class Player:
    """A playbin and the results of its play steps."""

    def __init__(self, url):
        self.plays = []
        self.current = None  # the Play in progress
        self.buffers = []  # jitter buffers, which count lost packets
        self.timestamps = collections.deque(maxlen=1000)  # the PTS and the RTP timestamp of the last video packets
        self.bin = Gst.ElementFactory.make("playbin")
        self.bin.set_property("uri", url)
        for kind in "video", "audio":
            self.bin.set_property(kind + "-sink", self.sink(kind))
        self.bin.connect("deep-element-added", self.added)

    def sink(self, kind):
        s = Gst.ElementFactory.make("fakesink")
        s.set_property("sync", True)
        s.set_property("signal-handoffs", True)
        s.connect("handoff", self.arrived, kind)
        return s

    def added(self, _bin, _sub, element):
        name = element.get_factory() and element.get_factory().get_name()
        if name == "rtpjitterbuffer":
            self.buffers.append(element)
        if name == "rtph264depay":
            element.get_static_pad("sink").add_probe(Gst.PadProbeType.BUFFER, self.received)
        if name == "rtpbin":
            # rtspsrc adds each track's pad on its own thread. If the last one overtakes the first, playbin leaves the
            # first track out, so they take turns.
            turn = threading.RLock()
            element.connect("pad-added", lambda *_: turn.acquire())
            element.connect_after("pad-added", lambda *_: turn.release())

    def received(self, _pad, info):
        packet = info.get_buffer()
        self.timestamps.append((packet.pts, int.from_bytes(packet.extract_dup(4, 4), "big")))
        return Gst.PadProbeReturn.OK

    def arrived(self, _sink, buffer, pad, kind):
        play = self.current
        if play:
            segment = pad.get_sticky_event(Gst.EventType.SEGMENT, 0).parse_segment()
            play.add(kind, segment.to_stream_time(Gst.Format.TIME, buffer.pts) / Gst.SECOND, buffer, self.timestamps)

    def lost(self):
        return sum(b.get_property("stats").get_value("num-lost") for b in self.buffers)

    def wait(self, seconds):
        """Waits, and raises any pipeline error in that time."""
        wrong = Gst.MessageType.ERROR | Gst.MessageType.WARNING | Gst.MessageType.EOS
        message = self.bin.get_bus().timed_pop_filtered(int(seconds * Gst.SECOND), wrong)
        if message is None:
            return
        if message.type == Gst.MessageType.EOS:
            raise RuntimeError("ended early")
        error, detail = message.parse_error() if message.type == Gst.MessageType.ERROR else message.parse_warning()
        raise RuntimeError("%s (%s)" % (error.message, detail))

    def play(self, seconds):
        self.current = play = Play(seconds)
        self.plays.append(play)
        self.bin.set_state(Gst.State.PLAYING)
        waited = 0.0
        while max(play.missing.values()) > 0:
            if waited > PATIENCE:
                raise RuntimeError("%s are missing after %d s" % (play.missing, PATIENCE))
            self.wait(0.02)
            waited += 0.02
        play.lost = self.lost()

    def pause(self, seconds):
        self.bin.set_state(Gst.State.PAUSED)
        self.settle()
        self.wait(seconds)

    def seek(self, seconds):
        self.settle()
        self.current = None
        if not self.bin.seek_simple(Gst.Format.TIME, Gst.SeekFlags.FLUSH | Gst.SeekFlags.KEY_UNIT, int(seconds * Gst.SECOND)):
            raise RuntimeError("cannot seek to %g s" % seconds)

    def settle(self):
        state = self.bin.get_state(REST * Gst.SECOND)
        if state[0] not in (Gst.StateChangeReturn.SUCCESS, Gst.StateChangeReturn.NO_PREROLL):
            raise RuntimeError("does not come to rest: %s" % (state,))

    def close(self, failure):
        late = threading.Timer(FAREWELL, give_up, [failure])
        late.start()
        self.bin.set_state(Gst.State.NULL)
        late.cancel()


# GStreamer 1.22 sometimes hangs when stopped after a seek over UDP, even without an edge. The results are already
# printed by then.
def give_up(failure):
    print("does not stop", failure, file=sys.stderr, flush=True)
    os._exit(1 if failure else 0)


def main():
    Gst.init(None)
    player = Player(sys.argv[1])
    failure = None
    try:
        for step in sys.argv[2:]:
            verb, seconds = step.split("=")
            {"play": player.play, "pause": player.pause, "seek": player.seek}[verb](float(seconds))
            print("finished", step, file=sys.stderr, flush=True)
    except RuntimeError as e:
        failure = "%s: %s" % (step, e)
    print(json.dumps([p.report() for p in player.plays]), flush=True)
    player.close(failure)
    sys.exit(failure)


main()
