"""Decrypts a file of an encrypted store, as src/engine/encryption/FORMAT.md specifies: decrypt.py KEY_IN_HEX FILE

It writes a table as it would be without encryption. Of a log or a MANIFEST, it prints the payload of each record in hexadecimal.
"""

import sys
from pathlib import Path

from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF


def derive(secret, context):
    derived = HKDF(SHA256(), 44, None, context).derive(secret)
    return AESGCM(derived[:32]), derived[32:]


def nonce(position=0, is_last_page=False):
    return position.to_bytes(8, "little") + bytes([is_last_page, 0, 0, 0])


def data_keys(master, folder):
    lines = dict(line.split() for line in (folder / "KEYS").read_text().splitlines())
    wrapped = bytes.fromhex(lines["key"])
    list_key = derive(master, b"ESKERKEY" + wrapped[:16])[0].decrypt(nonce(), wrapped[16:], None)
    entries = derive(list_key, b"ESKERLST")[0].decrypt(nonce(), bytes.fromhex(lines["list"]), None)
    return {entries[at : at + 4]: entries[at + 4 : at + 36] for at in range(0, len(entries), 36)}


def table(keys, file):
    pages, seal = file[:-64], file[-44:-24]
    cipher, check = derive(keys[seal[:4]], b"ESKERTBL" + seal)
    assert check == file[-24:-12]
    for number, at in enumerate(range(0, len(pages), 4112)):
        yield cipher.decrypt(nonce(number, at + 4112 >= len(pages)), pages[at : at + 4112], None)


def varint(file, at):
    number = shift = 0
    while True:
        number, shift, at = number | (file[at] & 127) << shift, shift + 7, at + 1
        if file[at - 1] < 128:
            return number, at


def log(keys, file):
    candidates = (derive(key, file[:48]) for key in keys.values())
    cipher, offset = next(cipher for cipher, check in candidates if check == file[48:60]), 64
    while any(file[offset : offset + 10]):
        length, at = varint(file, offset + 8)
        synced, at = varint(file, at)
        yield cipher.decrypt(nonce(offset), file[at : at + length], synced.to_bytes(8, "little"))
        offset = at + length


path = Path(sys.argv[2])
keys, file = data_keys(bytes.fromhex(Path(sys.argv[1]).read_text()), path.parent), path.read_bytes()
if file.startswith(b"ESKERLOG"):
    print(*(payload.hex() for payload in log(keys, file)), sep="\n")
else:
    sys.stdout.buffer.write(b"".join(table(keys, file)))
