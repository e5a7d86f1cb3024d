"""Prints GStreamer's time from PLAY to the first frame of a multicast stream.

usage: gstfirst.py URL

The result is in milliseconds, and includes decoding that frame.
"""

import sys
import time

import gi

gi.require_version("Gst", "1.0")
gi.require_version("GstRtsp", "1.0")
from gi.repository import Gst, GstRtsp

Gst.init(None)
pipeline = Gst.parse_launch(
    "rtspsrc name=from protocols=udp-mcast location=%s from. ! application/x-rtp,media=video ! rtph264depay ! avdec_h264 ! "
    "fakesink name=seen sync=false signal-handoffs=true" % sys.argv[1])
began, done = [], []


def sends(_source, message):
    if message.parse_request()[1] == GstRtsp.RTSPMethod.PLAY:
        began.append(time.monotonic())
    return True


def shows(*_):
    done.append(time.monotonic())


pipeline.get_by_name("from").connect("before-send", sends)
pipeline.get_by_name("seen").connect("handoff", shows)
pipeline.set_state(Gst.State.PLAYING)
for _ in range(300):
    message = pipeline.get_bus().timed_pop_filtered(Gst.SECOND // 10, Gst.MessageType.ERROR)
    if message:
        sys.exit(str(message.parse_error()))
    if done:
        break
print(round(1000 * (done[0] - began[0])))
pipeline.set_state(Gst.State.NULL)
