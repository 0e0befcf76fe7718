//! Uses prost to implement the three message methods that the raft crate requires from the protobuf crate.

pub use prost::DecodeError as ProtobufError;

/// Any prost message.
pub trait Message: prost::Message + Default {
    fn merge_from_bytes(&mut self, bytes: &[u8]) -> Result<(), ProtobufError> {
        self.merge(bytes)
    }

    fn write_to_bytes(&self) -> Result<Vec<u8>, ProtobufError> {
        Ok(self.encode_to_vec())
    }

    fn compute_size(&self) -> u32 {
        self.encoded_len() as u32
    }
}

impl<M: prost::Message + Default> Message for M {}
