#!/usr/bin/env bash
# qemu.sh PROGRAM ARGUMENT...: runs a program for 32-bit ARM. ARM_PRELOAD names the library from qemu.c.
# If the program starts itself again, it calls this script with only the arguments.
if [[ -z "${ARM_PROGRAM:-}" ]]; then
    ARM_PROGRAM="$(realpath "$1")"
    ARM_SCRIPT="$(realpath "$0")"
    export ARM_PROGRAM ARM_SCRIPT
    shift
fi
exec qemu-arm -L /usr/arm-linux-gnueabihf -E "LD_PRELOAD=$ARM_PRELOAD" "$ARM_PROGRAM" "$@"
