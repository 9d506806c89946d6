"""asyncssh, imported without its search for optional C libraries.

The search (liboqs, nettle) runs ldconfig, a compiler and a linker, which costs more than everything
else the lab does to start. The lab offers no algorithm that needs them.
"""

import ctypes.util

_original_find_library, ctypes.util.find_library = ctypes.util.find_library, lambda *_, **__: None
try:
    import asyncssh
finally:
    ctypes.util.find_library = _original_find_library

__all__ = ["asyncssh"]
