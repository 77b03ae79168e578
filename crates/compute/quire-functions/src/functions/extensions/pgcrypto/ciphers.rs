//! The block ciphers behind one interface.

use aes::cipher::{Block, BlockCipherDecrypt, BlockCipherEncrypt, KeyInit};
use quire_kit::cancel::checkpoint;

/// A block cipher algorithm.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Algorithm {
    Aes,
    Blowfish,
    Cast5,
    Des,
    TripleDes,
}

impl Algorithm {
    /// Sets the algorithm up with a key of any length. A key that is too long is cut, and one that is too short is filled with zeros.
    pub(super) fn with_key(self, key: &[u8]) -> Box<dyn Cipher> {
        match self {
            Algorithm::Aes if key.len() <= 16 => keyed::<aes::Aes128>(&resized(key, 16)),
            Algorithm::Aes if key.len() <= 24 => keyed::<aes::Aes192>(&resized(key, 24)),
            Algorithm::Aes => keyed::<aes::Aes256>(&resized(key, 32)),
            // Blowfish reads its key in a circle, so repeating a key changes nothing. The library wants four bytes.
            Algorithm::Blowfish if key.len() < 4 => keyed::<blowfish::Blowfish>(&resized(key, key.len().max(1)).repeat(4)),
            Algorithm::Blowfish => keyed::<blowfish::Blowfish>(&key[..key.len().min(56)]),
            Algorithm::Cast5 => keyed::<cast5::Cast5>(&resized(key, key.len().clamp(5, 16))),
            Algorithm::Des => keyed::<des::Des>(&resized(key, 8)),
            Algorithm::TripleDes => keyed::<des::TdesEde3>(&resized(key, 24)),
        }
    }
}

/// Cuts bytes to a length, or fills them up to it with zeros.
pub(super) fn resized(bytes: &[u8], length: usize) -> Vec<u8> {
    let mut resized = bytes[..bytes.len().min(length)].to_vec();
    resized.resize(length, 0);
    resized
}

fn keyed<C: Cipher + KeyInit + 'static>(key: &[u8]) -> Box<dyn Cipher> {
    Box::new(C::new_from_slice(key).expect("the key was given a length that the cipher takes"))
}

/// A block cipher with its key. A block that is passed has exactly [`Cipher::block_bytes`] bytes.
pub(super) trait Cipher {
    fn block_bytes(&self) -> usize;
    fn encipher(&self, block: &mut [u8]);
    fn decipher(&self, block: &mut [u8]);
}

impl<C: BlockCipherEncrypt + BlockCipherDecrypt> Cipher for C {
    fn block_bytes(&self) -> usize {
        size_of::<Block<C>>()
    }

    fn encipher(&self, block: &mut [u8]) {
        checkpoint();
        self.encrypt_block(<&mut Block<C>>::try_from(block).expect("callers pass whole blocks"));
    }

    fn decipher(&self, block: &mut [u8]) {
        checkpoint();
        self.decrypt_block(<&mut Block<C>>::try_from(block).expect("callers pass whole blocks"));
    }
}
