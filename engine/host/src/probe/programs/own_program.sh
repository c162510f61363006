# own_program INDEX SECONDS BYTES TEXT: runs a program of the runbook, as part of a probe. The first
# frame has the beginning of its output; the second, the end of its errors and then its exit status.
# Frames: `program-output INDEX`, and `program-end INDEX`.
own_program() {
  frame program-output "$1"
  {
    errors=$(
      {
        {
          timeout -k 1 "$2" /bin/sh -c "$4" </dev/null 3>&-
          printf '\n%s' "$?" >&2
        } | {
          head -c "$3" >&3
          cat >/dev/null
        }
      } 2>&1 | tail -c 1000
    )
  } 3>&1
  frame program-end "$1"
  printf '%s' "$errors"
}
