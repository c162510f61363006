# Says which of many files may hold etcd's data: `sh classify.sh FUNCTION FILE...`. search.sh runs it
# with a time limit, so it prints `at PATH` to show how far it got. No content leaves the host.

# Reads the first 264 bytes of one file after another. Prints the number and the format of each known one.
formats() {
  tr '\n' ' ' | fold -b -w 264 | sed -nE '
    /ustar..$/s/.*/tar/; t known
    s/^.{16}\xed\xda\x0c\xed.*/database/; t known
    s/^.\x00{6}.\x08\x04\x10.*/log/; t known
    s/^\x1f\x8b\x08.*/gzip/; t known
    s/^(.\xb5\x2f\xfd|P.M\x18).*/zstd/; t known
    s/^\xfd7zXZ.*/xz/; t known
    s/^BZh.1AY.*/bzip2/; t known
    /^PK.{28}META-INF/d
    s/^(PK\x03\x04|x[\x01\x9c\xda]).*/archive/; t known
    s/^(age-encryption|-----BEGIN (AGE|PGP MESSAGE)|Salted__|7z\xbc\xaf|Rar!|\x89LZO|LZIP\x01|\x04"M\x18).*/sealed/; t known
    s/^([\x8c\xc3].[\x04\x05][\x01-\x0d]|(\x84.|\x85..|\xc1..?)\x03.{8}[\x01\x02\x10\x12]).*/sealed/; t known
    s/^end$/end/; t known
    d
    :known
    =; p'
}

# tell KIND FILE
tell() { find "$2" -maxdepth 0 -printf "$1"' %p\npart %s %Ts %m %u:%g\n'; }

by_head() {
  printf 'at %s\n' "$1"
  found=$({ head -qc 264 -- "$@"; printf end; } | formats | tr '\n' ' ')
  case " $found" in
    *" $(($# + 1)) end"*) ;;
    *)
      # A file that has vanished or can't be read shifts all later ones.
      [ $# = 1 ] || for file; do [ ! -r "$file" ] || by_head "$file"; done
      return 0
      ;;
  esac
  for word in $found; do
    case $word in
      [0-9]*) eval "file=\${$word}" ;;
      end) ;;
      # containerd and others keep their own databases of this format locked.
      database) flock -n -s -E 75 0 <"$file"; [ $? = 75 ] || tell database "$file" ;;
      log | archive | sealed) tell "$word" "$file" ;;
      *) printf 'packed %s\n' "$file" ;;
    esac
  done
}

first_format() { head -c 264 | formats | tail -n 1; }

unpacked() { if [ "$format" = tar ]; then cat; else "$format" -dc; fi <"$file"; }

by_content() {
  for file; do
    printf 'at %s\n' "$file"
    format=$(first_format <"$file") inner=archive
    if [ "$format" = tar ] || command -v "$format" >/dev/null; then inner=$(unpacked | first_format); fi
    case $inner in
      '' | log) ;;
      database) tell packed-database "$file" ;;
      tar) in_tar ;;
      *) tell archive "$file" ;;
    esac
  done
}

# It only reads the start of a large archive, and can't see into a file that is compressed again.
in_tar() {
  magic=$(printf '\355\332\014\355\002')
  case $(unpacked | head -c 16M | tr -d '\0' | grep -aoE "$magic|member/(snap|wal)/|(etcd|snap|\.db)[^/ ]{0,40}\.(gz|zst|xz|bz2|zip|tgz|gpg)" | head -n 50) in
    *"$magic"* | *member/*) tell packed-database "$file" ;;
    '') [ -z "$(find "$file" -size +2M -o -ipath '*etcd*' -o -iname '*snap*')" ] || tell archive "$file" ;;
    *) tell archive "$file" ;;
  esac
}

"$@" || true
