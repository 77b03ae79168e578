//! The modes of operation from the crates `cbc` and `cfb-mode`, over a cipher whose type is erased. So a mode is compiled once for each
//! block size, and not once for each cipher.

use std::marker::PhantomData;

use aes::cipher::array::ArraySize;
use aes::cipher::consts::{U1, U8, U16};
use aes::cipher::{
    Array, Block, BlockCipherDecBackend, BlockCipherDecClosure, BlockCipherDecrypt, BlockCipherEncBackend, BlockCipherEncClosure,
    BlockCipherEncrypt, BlockModeDecrypt, BlockModeEncrypt, BlockSizeUser, InOut, InnerIvInit, ParBlocksSizeUser,
};

use super::ciphers::{Cipher, resized};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Cbc,
    Ecb,
    Cfb,
}

#[derive(Clone, Copy)]
enum Direction {
    Encrypt,
    Decrypt,
}

impl Mode {
    /// Encrypts data in place. Only CFB takes data that does not end with a whole block. The IV is cut or filled up to one block.
    pub(super) fn encrypt(self, cipher: &dyn Cipher, iv: &[u8], data: &mut [u8]) {
        self.apply(Direction::Encrypt, cipher, iv, data);
    }

    /// Decrypts in place what [`Mode::encrypt`] has encrypted.
    pub(super) fn decrypt(self, cipher: &dyn Cipher, iv: &[u8], data: &mut [u8]) {
        self.apply(Direction::Decrypt, cipher, iv, data);
    }

    fn apply(self, direction: Direction, cipher: &dyn Cipher, iv: &[u8], data: &mut [u8]) {
        assert!(self == Mode::Cfb || data.len().is_multiple_of(cipher.block_bytes()), "callers pass whole blocks");
        if cipher.block_bytes() == 8 {
            self.apply_to_blocks_of::<U8>(direction, cipher, iv, data);
        } else {
            self.apply_to_blocks_of::<U16>(direction, cipher, iv, data);
        }
    }

    fn apply_to_blocks_of<N: ArraySize>(self, direction: Direction, cipher: &dyn Cipher, iv: &[u8], data: &mut [u8]) {
        let (erased, iv) = (Erased::<N>(cipher, PhantomData), resized(iv, cipher.block_bytes()));
        match (self, direction) {
            (Mode::Ecb, Direction::Encrypt) => erased.encrypt_blocks(blocks::<N>(data)),
            (Mode::Ecb, Direction::Decrypt) => erased.decrypt_blocks(blocks::<N>(data)),
            (Mode::Cbc, Direction::Encrypt) => started::<cbc::Encryptor<Erased<'_, N>>>(erased, &iv).encrypt_blocks(blocks::<N>(data)),
            (Mode::Cbc, Direction::Decrypt) => started::<cbc::Decryptor<Erased<'_, N>>>(erased, &iv).decrypt_blocks(blocks::<N>(data)),
            (Mode::Cfb, Direction::Encrypt) => started::<cfb_mode::Encryptor<Erased<'_, N>>>(erased, &iv).encrypt(data),
            (Mode::Cfb, Direction::Decrypt) => started::<cfb_mode::Decryptor<Erased<'_, N>>>(erased, &iv).decrypt(data),
        }
    }
}

fn blocks<N: ArraySize>(data: &mut [u8]) -> &mut [Array<u8, N>] {
    Array::<u8, N>::slice_as_chunks_mut(data).0
}

fn started<M: InnerIvInit>(cipher: M::Inner, iv: &[u8]) -> M {
    M::inner_iv_slice_init(cipher, iv).expect("the IV was given the length of a block")
}

/// Any cipher with blocks of `N` bytes, behind the traits that the modes ask for.
struct Erased<'c, N>(&'c dyn Cipher, PhantomData<N>);

impl<N: ArraySize> BlockSizeUser for Erased<'_, N> {
    type BlockSize = N;
}

impl<N: ArraySize> ParBlocksSizeUser for Erased<'_, N> {
    type ParBlocksSize = U1;
}

impl<N: ArraySize> BlockCipherEncBackend for Erased<'_, N> {
    fn encrypt_block(&self, mut block: InOut<'_, '_, Block<Self>>) {
        let mut bytes = block.clone_in();
        self.0.encipher(bytes.as_mut_slice());
        *block.get_out() = bytes;
    }
}

impl<N: ArraySize> BlockCipherDecBackend for Erased<'_, N> {
    fn decrypt_block(&self, mut block: InOut<'_, '_, Block<Self>>) {
        let mut bytes = block.clone_in();
        self.0.decipher(bytes.as_mut_slice());
        *block.get_out() = bytes;
    }
}

impl<N: ArraySize> BlockCipherEncrypt for Erased<'_, N> {
    fn encrypt_with_backend(&self, f: impl BlockCipherEncClosure<BlockSize = Self::BlockSize>) {
        f.call(self);
    }
}

impl<N: ArraySize> BlockCipherDecrypt for Erased<'_, N> {
    fn decrypt_with_backend(&self, f: impl BlockCipherDecClosure<BlockSize = Self::BlockSize>) {
        f.call(self);
    }
}
